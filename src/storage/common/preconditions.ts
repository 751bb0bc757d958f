/** Checks the preconditions of a write batch, for every kind of store. */
import type { Precondition, VersionTag, WriteBatch } from "../../engine/ports/store.ts";

/** Stands for the tag that an earlier step of the same batch will assign; equals no real tag. */
const pendingTag = "?" as VersionTag;

/**
 * The first step whose precondition does not hold after the steps before it; -1 if all hold.
 * `stored` returns the tag of a name before the batch, or undefined if it is absent.
 */
export function firstFailingStep(
  batch: WriteBatch,
  stored: (name: string) => VersionTag | undefined,
): number {
  const only = batch.length === 1 ? batch[0] : undefined;
  if (only !== undefined) return holds(only.when, () => stored(only.name)) ? -1 : 0;
  const changed = new Map<string, VersionTag | undefined>();
  return batch.findIndex(({ name, when, kind }) => {
    const held = holds(when, () => (changed.has(name) ? changed.get(name) : stored(name)));
    changed.set(name, kind === "put" ? pendingTag : undefined);
    return !held;
  });
}

/** Gets the tag only when it matters, since that may take a database read. */
function holds(when: Precondition, tagNow: () => VersionTag | undefined): boolean {
  if (when.kind === "any") return true;
  return tagNow() === (when.kind === "absent" ? undefined : when.tag);
}
