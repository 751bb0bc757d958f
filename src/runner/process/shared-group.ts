/**
 * At a terminal the command runs in lockd's process group. macOS hides the mark of a shell, so once
 * its parent has exited, only that group connects it to the command. Such a "stray" counts as the
 * command's if nothing else in the group could have started it.
 */
import type { ProcessEntry } from "./process-entry.ts";

/** lockd's process group, just before the command started. */
export interface SharedGroup {
  readonly id: number;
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
  return { id: own.group, members: [...parents.keys()], callers };
}

/** The group's new processes whose parents have exited. */
export function orphansIn(shared: SharedGroup, table: readonly ProcessEntry[]): ProcessEntry[] {
  const members = table.filter(({ group }) => group === shared.id);
  const pids = new Set(members.map(({ pid }) => pid));
  return members.filter(({ pid, parent }) => !shared.members.includes(pid) && !pids.has(parent));
}

/** True unless another program of the callers is old enough to have started the stray. */
export function isOwnStray(
  stray: ProcessEntry,
  { id, members, callers }: SharedGroup,
  table: readonly ProcessEntry[],
): boolean {
  if (members.length > callers.length + 1) return false;
  const siblings = table.filter(
    ({ pid, parent, group }) => group === id && callers.includes(parent) && !members.includes(pid),
  );
  // `ps` gives whole seconds, and within one the ids rise.
  return siblings.every(
    ({ pid, startTime }) => (startTime - stray.startTime || pid - stray.pid) > 0,
  );
}
