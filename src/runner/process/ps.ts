/**
 * Processes where there is no /proc. The options mean the same to the `ps` of macOS and of Linux.
 * That of macOS shows no sessions, and no environment of the system's own programs, such as `sh`.
 */
import type { ProcessCommand, ProcessEntry } from "./process-entry.ts";

const psMsMax = 2_000;

/** Ctrl-C also ends a `ps` that happens to run. */
const attemptsMax = 3;

/** The session of an orphan that leads a process group, but no session. */
export const unknownSession = -1;

interface PsEntry extends Omit<ProcessEntry, "session"> {
  readonly leadsSession: boolean;
  readonly terminal: string | undefined;
}

/** The columns of each process, by its id. Empty if `ps` is missing, refused or too slow. */
function ps(options: readonly string[], columns: readonly string[]): Map<number, string> {
  const { spawnSync } = process.getBuiltinModule("node:child_process");
  const format = ["pid", ...columns].flatMap((column) => ["-o", `${column}=`]);
  const PATH = `${process.env.PATH ?? "/bin"}:/bin:/usr/bin`;
  const lines = new Map<number, string>();
  for (let attempt = 0; attempt < attemptsMax; attempt += 1) {
    const result = spawnSync("ps", [...options, ...format], {
      encoding: "utf8",
      // Fixes the form of start times.
      env: { ...process.env, PATH, LC_ALL: "C", TZ: "UTC0" },
      timeout: psMsMax,
      maxBuffer: Number.POSITIVE_INFINITY,
      stdio: ["ignore", "pipe", "ignore"],
    });
    if (result.error !== undefined) break;
    if (result.signal !== null) continue;
    for (const [, pid, rest = ""] of result.stdout.matchAll(/^ *(\d+) (.*)$/gm)) {
      if (Number(pid) !== result.pid) lines.set(Number(pid), rest.trim());
    }
    break;
  }
  return lines;
}

/** The words of a start time, such as `Mon Jan 5 09:30:00 2026`. */
const startTimeWords = 5;

function psEntries(options: readonly string[]): PsEntry[] {
  const lines = ps(options, ["ppid", "pgid", "stat", "tty", "lstart", "ucomm"]);
  return [...lines].map(([pid, line]) => {
    const [parent, group, state = "", terminal = "?", ...rest] = line.split(/\s+/);
    return {
      pid,
      parent: Number(parent),
      group: Number(group),
      name: rest.slice(startTimeWords).join(" "),
      startTime: Date.parse(`${rest.slice(0, startTimeWords).join(" ")} UTC`),
      zombie: state.startsWith("Z"),
      blocked: /^[UD]/.test(state),
      leadsSession: state.includes("s"),
      terminal: terminal.startsWith("?") ? undefined : terminal,
    };
  });
}

export function psEntry(pid: number): Omit<ProcessEntry, "session"> | undefined {
  return psEntries(["-ww", "-p", String(pid)])[0];
}

export function psTable(): ProcessEntry[] {
  const entries = psEntries(["-A", "-ww"]).filter(({ zombie }) => !zombie);
  const byId = new Map(entries.map((entry) => [entry.pid, entry]));
  return entries.map((entry) => ({ ...entry, session: sessionOf(entry, byId) }));
}

export function psCommands(): ProcessCommand[] {
  return [...ps(["-A", "-ww"], ["ppid", "command"])].map(([pid, line]) => {
    return { pid, parent: Number.parseInt(line, 10), command: line.replace(/^\d+\s*/, "") };
  });
}

/** A process is in the session of its terminal, of its group's leader, or else of its parent. */
function sessionOf(entry: PsEntry, byId: ReadonlyMap<number, PsEntry>): number {
  const { terminal } = entry;
  const leadsTerminal = (other: PsEntry) => other.leadsSession && other.terminal === terminal;
  const ofTerminal = terminal === undefined ? undefined : [...byId.values()].find(leadsTerminal);
  let oldest = ofTerminal ?? entry;
  const relatives = new Set([oldest]);
  // The loop also visits the entries that it adds.
  for (oldest of relatives) {
    if (oldest.leadsSession) return oldest.pid;
    const leader = oldest.group === oldest.pid ? undefined : byId.get(oldest.group);
    const next = leader ?? (oldest.parent === 1 ? undefined : byId.get(oldest.parent));
    if (next !== undefined) relatives.add(next);
  }
  // A group without its leader is what a daemon leaves that forks again after `setsid`.
  const { group, pid } = oldest;
  return group === pid ? unknownSession : group;
}

/** The `NAME=value` entries of each process; none for one whose environment is hidden. */
export function psEnvironments(pids: readonly number[]): Map<number, readonly string[]> {
  const environments = new Map<number, readonly string[]>();
  if (pids.length === 0) return environments;
  // The environment follows the arguments, which may look like variables too.
  const commands = ps(["ww", "-p", pids.join(",")], ["command"]);
  for (const [pid, line] of ps(["eww", "-p", pids.join(",")], ["command"])) {
    const command = commands.get(pid) ?? "";
    const variables = line.startsWith(command) ? line.slice(command.length) : line;
    environments.set(pid, variables.split(/ (?=[^\s=]+=)/).slice(1));
  }
  return environments;
}
