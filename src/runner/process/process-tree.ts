/**
 * A command and everything it started. Its processes are found in three ways, as each one misses
 * some: by process group, by ancestry, and by an inherited environment variable, the "mark".
 */

import type { ProcessEntry } from "./process-entry.ts";
import {
  environmentsOf,
  exists,
  hasProc,
  processTable,
  startTimeOf,
  variableIn,
} from "./process-table.ts";
import { unknownSession } from "./ps.ts";
import { isOwnStray, orphansIn, type SharedGroup } from "./shared-group.ts";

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
  readonly startTime?: number | undefined;
  /**
   * Start times of the processes found so far, by id. We cannot read the mark of another user's
   * process, so it could not be found again once its parent is dead.
   */
  readonly seen?: Map<number, number>;
  /** The groups of the leftovers so far. `ps` hides a group's session once its leader is gone. */
  readonly groups?: Set<number>;
  /** Only in the scope `tree`, and without /proc. */
  readonly sharedGroup?: SharedGroup | undefined;
  /** True from the time at which the command must be killed. */
  readonly isOverdue?: () => boolean;
}

/** The command's process id, or undefined if the id has been reused. */
function ownPid({ pid, startTime }: ProcessTree): number | undefined {
  if (pid === undefined || startTime === undefined) return pid;
  const now = startTimeOf(pid);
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
  // Records the processes as seen, before the signal ends their parents.
  const found = processesOf(tree);
  if (tree.scope === "group") {
    const isSent = signalMember(tree, -pid, signal);
    // Programs such as `timeout` begin a group of their own.
    for (const entry of leftovers(tree, new Set())) {
      if (entry.group !== pid) signalMember(tree, entry.pid, signal);
    }
    return isSent;
  }
  // A process whose parent has exited is no longer found by ancestry.
  const orphans = leftovers(tree, new Set()).map((entry) => entry.pid);
  const all = new Set([...familyOf(found, [pid]), ...orphans]);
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
  if (group !== undefined) signalMember(tree, -group, signal);
  for (const entry of left) if (entry.group !== group) signalMember(tree, entry.pid, signal);
  return left;
}

/** The deadline may have passed during a listing. What was paused then must not resume. */
function signalMember(tree: ProcessTree, target: number, signal: NodeJS.Signals): boolean {
  if (signal === "SIGCONT" && tree.isOverdue?.()) return true;
  return sendTo(target, signal);
}

/** Kills every process under the lease, including daemons. Returns those it found and killed. */
export function killTree(tree: ProcessTree): readonly ProcessEntry[] {
  // Where marks may be hidden, parents must live until their newest children have been seen.
  const paused = hasProc() ? [] : signalAll(tree, "SIGSTOP");
  // The system resumes a paused group when its parent dies, so no listing may come in between.
  for (const { pid } of paused.toReversed()) sendTo(pid, "SIGKILL");
  const killed = [...paused, ...signalAll(tree, "SIGKILL")];
  return [...new Map(killed.map((entry) => [entry.pid, entry])).values()];
}

function signalAll(tree: ProcessTree, signal: NodeJS.Signals): readonly ProcessEntry[] {
  const sent = new Set<number>();
  const reached: ProcessEntry[] = [];
  const group = tree.scope === "group" ? ownPid(tree) : undefined;
  for (let round = 0; round < roundsMax; round += 1) {
    if (group !== undefined) sendTo(-group, signal);
    const found = processesOf(tree).filter(({ pid }) => !sent.has(pid));
    for (const entry of found) {
      if (sendTo(entry.pid, signal)) reached.push(entry);
      sent.add(entry.pid);
    }
    if (found.length === 0) break;
  }
  return reached;
}

/** Everything that belongs to the tree and still runs, this process excepted. */
export function processesOf(tree: ProcessTree): readonly ProcessEntry[] {
  const table = processTable();
  return table.length === 0 ? unlisted(tree) : membersAmong(table, tree);
}

/** The process groups of the command and its descendants, without any further listing. */
export function groupsAmong(table: readonly ProcessEntry[], tree: ProcessTree): readonly number[] {
  const first = table.find(
    ({ pid, startTime }) => pid === tree.pid && startTime === tree.startTime,
  );
  const family = familyOf(table, first === undefined ? [] : [first.pid]);
  return table.map(({ group }) => group).filter((group) => family.has(group));
}

/** Also records them as seen. */
function membersAmong(table: readonly ProcessEntry[], tree: ProcessTree): readonly ProcessEntry[] {
  const { seen, sharedGroup, startTime = 0 } = tree;
  const others = table.filter(isOther);
  const known = others.filter((entry) => seen?.get(entry.pid) === entry.startTime);
  const roots = known.map(({ pid }) => pid);
  const first = ownPid(tree);
  if (first !== undefined) roots.push(first);
  // Reading an environment is slow, and what is older than the command cannot be part of it.
  const related = familyOf(others, roots);
  const unknown = others.filter((entry) => entry.startTime >= startTime && !related.has(entry.pid));
  const isMarked = (environment: readonly string[]): boolean =>
    variableIn(environment, runLeasesVariable)?.split(":").includes(tree.leaseId) ?? false;
  // Only an empty result ends a caller's search. Any other must not delay a signal.
  const hasRelated = others.some(({ pid }) => related.has(pid));
  const environments = environmentsOf(unknown, (read) => hasRelated || read.some(isMarked));
  for (const [pid, environment] of environments) if (isMarked(environment)) roots.push(pid);
  for (const stray of strays(tree, table)) {
    if (sharedGroup !== undefined && isOwnStray(stray, sharedGroup, table)) roots.push(stray.pid);
  }
  const family = familyOf(others, roots);
  const found = others.filter(({ pid }) => family.has(pid));
  for (const pid of seen?.keys() ?? []) if (!exists(pid)) seen?.delete(pid);
  for (const entry of found) seen?.set(entry.pid, entry.startTime);
  return found;
}

/** Orphans with a hidden environment that may be the command's; see `shared-group.ts`. */
export function strays(tree: ProcessTree, table: readonly ProcessEntry[]): readonly ProcessEntry[] {
  if (tree.sharedGroup === undefined) return [];
  const orphans = orphansIn(tree.sharedGroup, table);
  const unseen = orphans.filter(({ pid }) => !tree.seen?.has(pid));
  const environments = environmentsOf(unseen);
  return unseen.filter(({ pid }) => environments.get(pid)?.length === 0);
}

/**
 * What is known to run when processes cannot be listed, as in a sandbox that refuses `ps`. The
 * command's group stands for all its members.
 */
function unlisted({ pid: first, scope, seen }: ProcessTree): readonly ProcessEntry[] {
  const pids = new Set([...(seen?.keys() ?? [])].filter(exists));
  if (first !== undefined && exists(scope === "group" ? -first : first)) pids.add(first);
  return [...pids].map((pid) => ({
    pid,
    parent: 0,
    group: pid,
    session: unknownSession,
    name: "name unknown",
    startTime: 0,
    zombie: false,
    blocked: false,
  }));
}

/** True when we lack permission to signal the process. */
export function isForeign({ pid }: ProcessEntry): boolean {
  return !sendTo(pid, 0);
}

/** Tells whether a process is in the session in which the command was started. */
function sessionTest(tree: ProcessTree, table: readonly ProcessEntry[]) {
  const home =
    tree.scope === "group"
      ? { group: tree.pid, session: tree.pid }
      : table.find(({ pid }) => pid === process.pid);
  return ({ group, session }: ProcessEntry): boolean => {
    if (group === home?.group || session === home?.session || tree.groups?.has(group)) return true;
    // At a terminal, every process of our session has a known one.
    return session === unknownSession && tree.scope === "group";
  };
}

/**
 * The command's processes that still run in the session in which it was started. No process can
 * join a session, so those of others are added to `outsiders` and not read again. Ids are reused:
 * keep that set only for a moment.
 */
export function leftovers(tree: ProcessTree, outsiders: Set<number>): readonly ProcessEntry[] {
  const table = processTable(outsiders);
  if (table.length === 0) return unlisted(tree);
  const isInSession = sessionTest(tree, table);
  for (const entry of table) if (isOther(entry) && !isInSession(entry)) outsiders.add(entry.pid);
  const found = membersAmong(table.filter(isInSession), tree);
  for (const { group } of found) tree.groups?.add(group);
  return found;
}

/** Those of the command's processes that have a session of their own. */
export function daemons(
  tree: ProcessTree,
  entries: readonly ProcessEntry[],
): readonly ProcessEntry[] {
  if (entries.length === 0) return entries;
  const isInSession = sessionTest(tree, processTable());
  return entries.filter((entry) => !isInSession(entry));
}

function isOther(entry: ProcessEntry): boolean {
  return entry.pid !== process.pid && !entry.zombie;
}

/**
 * Processes with their descendants and the groups that they began, parents first. The group is the
 * only way to find another user's process whose parent is gone.
 */
function familyOf(table: readonly ProcessEntry[], roots: readonly number[]): ReadonlySet<number> {
  const found = new Set(roots);
  // The loop also visits the ids that it adds.
  for (const pid of found) {
    for (const entry of table)
      if (entry.parent === pid || entry.group === pid) found.add(entry.pid);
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

export function straysText(left: readonly ProcessEntry[]): string {
  const names = processNames(left);
  return `not stopped, because the system hides whether the command started it: ${names}`;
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
