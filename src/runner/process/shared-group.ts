/**
 * At a terminal the command runs in lockd's process group. macOS hides the mark of a shell, so once
 * its parent has exited, only that group connects it to the command. Such a "stray" counts as the
 * command's if nothing else in the group could have started it.
 */
import type { ProcessEntry } from "./process-entry.ts";

/** lockd's process group, just before the command started. */
export interface SharedGroup {
  readonly id: number;
  readonly runner: number;
  readonly members: readonly number[];
  /** The members that the runner descends from, such as a script or `npm`. */
  readonly callers: readonly number[];
}

/** Undefined if the table lacks this process. */
export function sharedGroupIn(table: readonly ProcessEntry[]): SharedGroup | undefined {
  const own = table.find(({ pid }) => pid === process.pid);
  if (own === undefined) return undefined;
  const members = table.filter(({ group }) => group === own.group);
  const parents = new Map(members.map(({ pid, parent }) => [pid, parent]));
  const callers: number[] = [];
  for (let pid = own.parent; parents.has(pid); pid = parents.get(pid) ?? -1) callers.push(pid);
  return { id: own.group, runner: own.pid, members: [...parents.keys()], callers };
}

/** The group's new processes whose parents have exited. */
export function orphansIn(shared: SharedGroup, table: readonly ProcessEntry[]): ProcessEntry[] {
  const members = table.filter(({ group }) => group === shared.id);
  const pids = new Set(members.map(({ pid }) => pid));
  return members.filter(({ pid, parent }) => !shared.members.includes(pid) && !pids.has(parent));
}

/** True if the callers ran nothing beside the runner when the command started, and do not now. */
export function runsAlone(shared: SharedGroup, table: readonly ProcessEntry[]): boolean {
  const { id, runner, members, callers } = shared;
  if (members.length > callers.length + 1) return false;
  // The callers of a runner that was just killed have gone on to their next command.
  if (!table.some(({ pid }) => pid === runner)) return true;
  return !table.some(
    ({ pid, parent, group }) => group === id && callers.includes(parent) && !members.includes(pid),
  );
}
