/** The processes of this machine, from /proc or else from `ps`. */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { orUndefined } from "../../api/or-undefined.ts";
import { sleepSync } from "../../platform/sleep-sync.ts";
import { isWindows } from "../../platform/windows.ts";
import type { ProcessCommand, ProcessEntry } from "./process-entry.ts";
import { psCommands, psEntry, psEnvironments, psTable } from "./ps.ts";

export function hasProc(): boolean {
  return existsSync("/proc/self/stat");
}

/**
 * All processes that can be seen, our own among them; `unwanted` ones may be left out. Empty if
 * they cannot be listed.
 */
export function processTable(unwanted?: ReadonlySet<number>): ProcessEntry[] {
  if (!hasProc()) return psTable();
  const names = orUndefined(() => readdirSync("/proc").filter((name) => /^\d+$/.test(name))) ?? [];
  return names.map(Number).flatMap((pid) => (unwanted?.has(pid) ? [] : (procEntry(pid) ?? [])));
}

/** Ends a walk in which reused ids have made a circle. */
const ancestorsMax = 64;

/** Our parent, its parent and so on, as far as they can be seen. */
export function processesAbove(): ProcessCommand[] {
  if (isWindows()) return [];
  const listed = hasProc() ? undefined : psCommands();
  const find = (pid: number) => (listed ? listed.find((one) => one.pid === pid) : procCommand(pid));
  const above: ProcessCommand[] = [];
  for (let next = find(process.ppid); next !== undefined; next = find(next.parent)) {
    if (above.push(next) === ancestorsMax || next.pid <= 1) break;
  }
  return above;
}

function procCommand(pid: number): ProcessCommand | undefined {
  const entry = procEntry(pid);
  const words = orUndefined(() => readFileSync(`/proc/${pid}/cmdline`, "utf8")) ?? "";
  return entry && { pid, parent: entry.parent, command: words.replaceAll("\0", " ").trim() };
}

/** Undefined when the process is gone, or cannot be seen. */
export function startTimeOf(pid: number): number | undefined {
  if (!exists(pid)) return undefined;
  return (hasProc() ? procEntry(pid) : psEntry(pid))?.startTime;
}

/** Whether a process, or for a negative id a process group, exists. */
export function exists(target: number): boolean {
  try {
    return process.kill(target, 0);
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === "EPERM";
  }
}

/** The longest wait, in milliseconds, for processes that are in the middle of `exec`. */
const execMsMax = 500;

/**
 * The `NAME=value` entries that each process was started with; none where they cannot be read.
 * Linux hides them during `exec`, so this waits for such processes, unless the environments that
 * it has read are enough for the caller.
 */
export function environmentsOf(
  entries: readonly ProcessEntry[],
  isEnough: (environments: readonly (readonly string[])[]) => boolean = () => false,
): Map<number, readonly string[]> {
  let unread = entries.map(({ pid }) => pid);
  if (!hasProc()) return psEnvironments(unread);
  const environments = new Map<number, readonly string[]>();
  const until = performance.now() + execMsMax;
  for (;;) {
    const isLate = performance.now() > until;
    unread = unread.filter((pid) => {
      const bytes = orUndefined(() => readFileSync(`/proc/${pid}/environ`));
      environments.set(pid, bytes?.toString("utf8").split("\0") ?? []);
      return bytes !== undefined && isCutByExec(pid, bytes.length);
    });
    if (unread.length === 0 || isLate || isEnough([...environments.values()])) return environments;
    sleepSync(1);
  }
}

/** Whether the process has, or is about to get, more environment than was just read. */
function isCutByExec(pid: number, bytesRead: number): boolean {
  const { memoryBytes = 0, codeStart, environmentBytes = 0 } = procStat(pid) ?? {};
  if (memoryBytes === 0) return false;
  // `exec` sets the code's address after the environment. Some sandboxes show it for no process.
  if (codeStart === 0) return procStat(process.pid)?.codeStart !== 0;
  return bytesRead < environmentBytes;
}

export function variableIn(environment: readonly string[], name: string): string | undefined {
  return environment.find((entry) => entry.startsWith(`${name}=`))?.slice(name.length + 1);
}

/** Indexes among the fields after the name in /proc/PID/stat. */
const statField = {
  startTime: 19,
  memoryBytes: 20,
  codeStart: 23,
  environmentStart: 47,
  environmentEnd: 48,
};

interface ProcStat {
  readonly entry: ProcessEntry;
  /** 0 for a thread of the kernel, and for a process that has exited. */
  readonly memoryBytes: number;
  readonly codeStart: number;
  readonly environmentBytes: number;
}

/** One process; undefined when it is gone, or when there is no /proc. */
export function procEntry(pid: number): ProcessEntry | undefined {
  return procStat(pid)?.entry;
}

function procStat(pid: number): ProcStat | undefined {
  const stat = orUndefined(() => readFileSync(`/proc/${pid}/stat`, "utf8"));
  if (stat === undefined) return undefined;
  // The name in parentheses may hold anything; state, parent, group, session follow it.
  const nameEnd = stat.lastIndexOf(")");
  const fields = stat.slice(nameEnd + 2).split(" ");
  const [state = "", parent, group, session] = fields;
  const field = (name: keyof typeof statField): number => Number(fields[statField[name]]);
  const entry = {
    pid,
    parent: Number(parent),
    group: Number(group),
    session: Number(session),
    name: stat.slice(stat.indexOf("(") + 1, nameEnd),
    startTime: field("startTime"),
    zombie: state === "Z" || state === "X",
    blocked: state === "D",
  };
  return {
    entry,
    memoryBytes: field("memoryBytes"),
    codeStart: field("codeStart"),
    environmentBytes: field("environmentEnd") - field("environmentStart"),
  };
}
