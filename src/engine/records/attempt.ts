/** One attempt to write the batch of a change, and what it leaves in the cache. */
import type { BatchStep, StoreCapabilities, VersionTag } from "../../ports/store.ts";
import type { Decision, Write } from "./decision.ts";
import { CacheEntry } from "./record-kind.ts";

export interface Attempt<Result> {
  readonly writeId: string;
  readonly decision: Exclude<Decision<Result>, { kind: "keep" }>;
  readonly steps: readonly BatchStep[];
  readonly entries: readonly CacheEntry<unknown>[];
}

/** True if at most one of the batches can be applied: both require the same version of a record. */
export function excludes(one: Attempt<unknown>, other: Attempt<unknown>): boolean {
  return other.steps.some(({ name, when, kind }, at) => {
    const same = one.steps.find((step) => step.name === name)?.when;
    if (when.kind === "tag") return same?.kind === "tag" && same.tag === when.tag;
    const creates = kind === "put" && when.kind === "absent";
    return creates && same === when && other.entries[at]?.kind.isPermanent === true;
  });
}

export function newEntry({ ref: { kind, name }, isUncached }: Write): CacheEntry<unknown> {
  return isUncached === true ? new CacheEntry(kind, name) : kind.entry(name);
}

export function hasResult({ decision }: Attempt<unknown>): boolean {
  return decision.kind === "write";
}

export function cacheWrites(
  { entries, steps, decision, writeId }: Attempt<unknown>,
  tags: readonly (VersionTag | undefined)[],
  { exclusive, cheapConflicts }: StoreCapabilities,
): void {
  for (let at = 0; at < entries.length; at += 1) {
    const entry = entries[at];
    const write = decision.writes?.[at];
    const isNew = write?.withoutRead === "new";
    if (entry === undefined || (isNew && !entry.kind.isUnused(entry))) continue;
    const step = steps[at];
    const size = step?.kind === "put" ? step.bytes.length : 0;
    entry.set({ value: write?.next, tag: tags[at], writeId, damage: undefined, size });
    entry.isGuess = cheapConflicts === true && entry.kind.keepsGuess(write?.next);
    if (isNew) entry.kind.release(entry, exclusive);
  }
}

/**
 * Drops the cache entries of records that a batch was to create but is not known to have created.
 */
export function forgetNew(entries: readonly CacheEntry<unknown>[]): void {
  for (const entry of entries) if (!entry.isLocked) entry.kind.release(entry, false);
}
