/** The processes of this machine, from /proc or else from `ps`. */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { orUndefined } from "../../api/or-undefined.ts";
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

/** The `NAME=value` entries that each process was started with; none where they cannot be read. */
export function environmentsOf(entries: readonly ProcessEntry[]): Map<number, readonly string[]> {
  const pids = entries.map(({ pid }) => pid);
  if (!hasProc()) return psEnvironments(pids);
  const read = (pid: number) => readFileSync(`/proc/${pid}/environ`, "utf8").split("\0");
  return new Map(pids.map((pid) => [pid, orUndefined(() => read(pid)) ?? []]));
}

export function variableIn(environment: readonly string[], name: string): string | undefined {
  return environment.find((entry) => entry.startsWith(`${name}=`))?.slice(name.length + 1);
}

/** Index of the start time among the fields after the name in /proc/PID/stat. */
const startTimeField = 19;

/** One process; undefined when it is gone, or when there is no /proc. */
export function procEntry(pid: number): ProcessEntry | undefined {
  const stat = orUndefined(() => readFileSync(`/proc/${pid}/stat`, "utf8"));
  if (stat === undefined) return undefined;
  // The name in parentheses may hold anything; state, parent, group, session follow it.
  const nameEnd = stat.lastIndexOf(")");
  const fields = stat.slice(nameEnd + 2).split(" ");
  const [state = "", parent, group, session] = fields;
  return {
    pid,
    parent: Number(parent),
    group: Number(group),
    session: Number(session),
    name: stat.slice(stat.indexOf("(") + 1, nameEnd),
    startTime: Number(fields[startTimeField]),
    zombie: state === "Z" || state === "X",
    blocked: state === "D",
  };
}
