/**
 * A command and everything it started. Its processes are found in three ways, as each one misses
 * some: by process group, by ancestry, and by an inherited environment variable, the "mark" (only
 * where there is a /proc).
 */

import { readdirSync, readFileSync } from "node:fs";
import { orUndefined } from "../../api/or-undefined.ts";

/** Lease ids of the runs that a process works under, the outermost first, joined by colons. */
export const runLeasesVariable = "LOCKD_RUN_LEASES";

/**
 * How the child was started. `group`: as the leader of its own session and process group. `tree`:
 * in our group, so that it keeps the terminal; its descendants are then found by ancestry.
 */
export type ChildScope = "group" | "tree";

export interface ProcessTree {
  readonly leaseId: string;
  readonly scope: ChildScope;
  /** undefined: not known (yet). */
  readonly pid: number | undefined;
  /** The `startTime` of that process. It shows when the id has been reused. */
  readonly startTime?: string | undefined;
  /**
   * Start times of the processes found so far, by id. We cannot read the mark of another user's
   * process, so it could not be found again once its parent is dead.
   */
  readonly seen?: Map<number, string>;
}

/** The command's process id, or undefined if the id has been reused. */
function ownPid({ pid, startTime }: ProcessTree): number | undefined {
  if (pid === undefined || startTime === undefined) return pid;
  const now = procEntry(pid)?.startTime;
  return now === undefined || now === startTime ? pid : undefined;
}

/** Most passes over the process table; they repeat until no new process appears. */
const roundsMax = 5;

/** Asks the command to exit. SIGCONT wakes a stopped process, so that it sees the SIGTERM. */
export function terminateTree(tree: ProcessTree): void {
  signalTree(tree, "SIGTERM");
  signalTree(tree, "SIGCONT");
}

/**
 * Signals the command and what it started, except for daemons. False when we lack permission for
 * all of them.
 */
export function signalTree(tree: ProcessTree, signal: NodeJS.Signals): boolean {
  const pid = ownPid(tree);
  if (pid === undefined) return true;
  if (tree.scope === "group") {
    const isSent = sendTo(-pid, signal);
    // Programs such as `timeout` begin a group of their own.
    for (const entry of leftovers(tree, new Set())) {
      if (entry.group !== pid) sendTo(entry.pid, signal);
    }
    return isSent;
  }
  // Records the processes as seen, before the signal ends their parents.
  processesOf(tree);
  // A process whose parent has exited is no longer found by ancestry.
  const orphans = leftovers(tree, new Set()).map((entry) => entry.pid);
  const all = new Set([...familyOf(processTable(), pid), ...orphans]);
  const sent = [...all].reverse().map((relative) => sendTo(relative, signal));
  return sent.includes(true);
}

/** Signals what a command that has exited left behind, except daemons, and returns it. */
export function signalLeftovers(
  tree: ProcessTree,
  signal: NodeJS.Signals,
  outsiders = new Set<number>(),
): readonly ProcessEntry[] {
  const left = leftovers(tree, outsiders);
  const group = tree.scope === "group" ? ownPid(tree) : undefined;
  if (group !== undefined) sendTo(-group, signal);
  for (const entry of left) if (entry.group !== group) sendTo(entry.pid, signal);
  return left;
}

/** Kills every process under the lease, including daemons. Returns those it found and killed. */
export function killTree(tree: ProcessTree): readonly ProcessEntry[] {
  const sent = new Set<number>();
  const killed: ProcessEntry[] = [];
  const group = tree.scope === "group" ? ownPid(tree) : undefined;
  for (let round = 0; round < roundsMax; round += 1) {
    if (group !== undefined) sendTo(-group, "SIGKILL");
    const found = processesOf(tree).filter(({ pid }) => !sent.has(pid));
    for (const entry of found) {
      if (sendTo(entry.pid, "SIGKILL")) killed.push(entry);
      sent.add(entry.pid);
    }
    if (found.length === 0) break;
  }
  return killed;
}

/** Everything that belongs to the tree and still runs, this process excepted. */
export function processesOf(tree: ProcessTree): readonly ProcessEntry[] {
  const pid = ownPid(tree);
  const table = processTable().filter(isOther);
  const family = pid === undefined ? undefined : familyOf(table, pid);
  const found = table.filter(
    (entry) =>
      family?.has(entry.pid) === true ||
      isInGroup({ ...tree, pid }, entry) ||
      wasSeen(tree, entry) ||
      isMarked(entry, tree.leaseId),
  );
  for (const entry of found) tree.seen?.set(entry.pid, entry.startTime);
  return found;
}

function wasSeen({ seen }: ProcessTree, { pid, startTime }: ProcessEntry): boolean {
  return startTime !== "" && seen?.get(pid) === startTime;
}

/** True when we lack permission to signal the process. */
export function isForeign({ pid }: ProcessEntry): boolean {
  return !sendTo(pid, 0);
}

/** The group is the only way to find another user's process whose parent is gone. */
function isInGroup({ scope, pid }: ProcessTree, { group }: ProcessEntry): boolean {
  return scope === "group" && pid !== undefined && group === pid;
}

/**
 * The command's processes that still run in the session in which it was started. No process can
 * join a session, so those of others are added to `outsiders` and not read again. Ids are reused:
 * keep that set only for a moment.
 */
export function leftovers(tree: ProcessTree, outsiders: Set<number>): readonly ProcessEntry[] {
  const { leaseId, scope } = tree;
  const pid = ownPid(tree);
  const table = processTable(outsiders);
  const own = table.find((entry) => entry.pid === process.pid)?.session;
  const session = scope === "group" ? pid : own;
  for (const entry of table) if (entry.session !== session) outsiders.add(entry.pid);
  const found = table.filter(isOther).filter((entry) => {
    if (isInGroup({ ...tree, pid }, entry)) return true;
    return entry.session === session && (wasSeen(tree, entry) || isMarked(entry, leaseId));
  });
  for (const entry of found) tree.seen?.set(entry.pid, entry.startTime);
  return found;
}

/** Those of the command's processes that have a session of their own. */
export function daemons(
  tree: ProcessTree,
  entries: readonly ProcessEntry[],
): readonly ProcessEntry[] {
  const session = tree.scope === "group" ? tree.pid : procEntry(process.pid)?.session;
  // Without /proc, sessions are unknown.
  return entries.filter((entry) => entry.session !== 0 && entry.session !== session);
}

function isOther(entry: ProcessEntry): boolean {
  return entry.pid !== process.pid && !entry.zombie;
}

/** True when the process was started under the lease; always false without /proc. */
function isMarked({ pid }: ProcessEntry, leaseId: string): boolean {
  return startVariable(pid, runLeasesVariable)?.split(":").includes(leaseId) === true;
}

/** A variable of the environment a process was started with; undefined when it cannot be read. */
export function startVariable(pid: number, name: string): string | undefined {
  const entries = orUndefined(() => readFileSync(`/proc/${pid}/environ`, "utf8").split("\0"));
  return entries?.find((entry) => entry.startsWith(`${name}=`))?.slice(name.length + 1);
}

/** A process and everything below it, parents first. */
function familyOf(table: readonly ProcessEntry[], root: number): ReadonlySet<number> {
  const found = new Set([root]);
  // The loop also visits the ids that it adds.
  for (const pid of found) {
    for (const entry of table) if (entry.parent === pid) found.add(entry.pid);
  }
  return found;
}

/** False when we lack permission. A process that is already gone is not an error. */
export function sendTo(target: number, signal: NodeJS.Signals | 0): boolean {
  try {
    process.kill(target, signal);
    return true;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code !== "EPERM";
  }
}

/** Process ids with names, for messages. */
export function processNames(entries: readonly ProcessEntry[]): string {
  const names = entries.map(({ pid, name }) => `${pid} (${name})`).join(", ");
  return entries.length === 1 ? `process ${names}` : `processes ${names}`;
}

export function daemonsText(killed: readonly ProcessEntry[]): string {
  return `also killed what the stopped command had started as a service: ${processNames(killed)}`;
}

/** Explains why processes survive SIGKILL, and what to do about it. */
export function survivorText(survivors: readonly ProcessEntry[]): string {
  const others = survivors.filter(isForeign);
  const who = processNames(others.length > 0 ? others : survivors);
  if (others.length === 0) {
    const isBlocked = survivors.some(({ blocked }) => blocked);
    return isBlocked ? `${who} is stuck in a system call` : `${who} does not end`;
  }
  const pids = others.map(({ pid }) => pid).join(" ");
  return `${who} belongs to another user and cannot be killed from here (sudo kill ${pids})`;
}

export interface ProcessEntry {
  readonly pid: number;
  readonly parent: number;
  readonly group: number;
  readonly session: number;
  /** The program's name, truncated by the system. */
  readonly name: string;
  /** Start time, to distinguish processes with the same id; empty when unknown. */
  readonly startTime: string;
  /** Ended, and only waiting for its parent to notice. */
  readonly zombie: boolean;
  /** In an uninterruptible system call. */
  readonly blocked: boolean;
}

/** Milliseconds; `ps` is only asked where there is no /proc. */
const psMsMax = 2_000;

/** All processes that can be seen, our own among them; `unwanted` ones may be left out. */
export function processTable(unwanted?: ReadonlySet<number>): ProcessEntry[] {
  const names = orUndefined(() => readdirSync("/proc").filter((name) => /^\d+$/.test(name)));
  if (names === undefined) return psTable();
  return names.map(Number).flatMap((pid) => (unwanted?.has(pid) ? [] : (procEntry(pid) ?? [])));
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
    startTime: fields[startTimeField] ?? "",
    zombie: state === "Z" || state === "X",
    blocked: state === "D",
  };
}

/** The words of a start time from `ps`, such as `Mon Jan 5 09:30:00 2026`. */
const startTimeWords = 5;

/** The processes where there is no /proc. */
export function psTable(): ProcessEntry[] {
  try {
    const { execFileSync } = process.getBuiltinModule("node:child_process");
    const text = execFileSync("ps", ["-A", "-o", "pid=,ppid=,pgid=,stat=,lstart=,ucomm="], {
      encoding: "utf8",
      env: { ...process.env, LC_ALL: "C" },
      timeout: psMsMax,
      stdio: ["ignore", "pipe", "ignore"],
    });
    return text.split("\n").flatMap((line) => {
      const [pid, parent, group, state = "", ...rest] = line.trim().split(/\s+/);
      if (pid === undefined || parent === undefined) return [];
      return {
        pid: Number(pid),
        parent: Number(parent),
        group: Number(group),
        session: 0,
        name: rest.slice(startTimeWords).join(" "),
        startTime: rest.slice(0, startTimeWords).join(" "),
        zombie: state.startsWith("Z"),
        blocked: state.startsWith("U"),
      };
    });
  } catch {
    return [];
  }
}
