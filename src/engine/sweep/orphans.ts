/**
 * A body is written before the record that references it, and a sweep must not delete it in
 * between. So a body is deleted only when it is seen unreferenced twice, far enough apart, and a
 * writer that was paused for nearly as long gives its body up.
 */
import { failure } from "../../api/errors.ts";
import type { Clock } from "../../ports/clock.ts";

/** How long an orphan stays if it belongs to a queue, or if other processes write the store. */
export const orphanDayMs = 24 * 3_600_000;

/** A name, when it was first seen unreferenced, and whether the current pass has seen it. */
export type Orphan = readonly [name: string, sinceMs: number, isSeen: boolean];

interface OrphanOptions {
  nowMs(): number;
  /** Further orphans wait for a later pass. */
  readonly countMax: number;
  /** Raises every age that `isOld` is asked for. */
  readonly ageMsMin?: number;
  readonly known?: readonly Orphan[];
}

export class Orphans {
  readonly #options: OrphanOptions;
  readonly #byName: Map<string, Orphan>;

  constructor(options: OrphanOptions) {
    this.#options = options;
    this.#byName = new Map(options.known?.map((orphan) => [orphan[0], orphan]));
  }

  get all(): readonly Orphan[] {
    return [...this.#byName.values()];
  }

  /** True if the object was first seen unreferenced `ageMs` ago or more; else tracks it. */
  isOld(name: string, ageMs: number): boolean {
    const { nowMs, countMax, ageMsMin = 0 } = this.#options;
    const known = this.#byName.get(name);
    if (known === undefined && this.#byName.size >= countMax) return false;
    const sinceMs = known?.[1] ?? nowMs();
    this.#byName.set(name, [name, sinceMs, true]);
    return nowMs() - sinceMs >= Math.max(ageMs, ageMsMin);
  }

  /** Stops tracking an object that was deleted or is referenced after all. */
  forget(name: string): void {
    this.#byName.delete(name);
  }

  /** Forgets what a whole pass has not seen: somebody else has deleted it. */
  endPass(): void {
    for (const [name, sinceMs, isSeen] of this.#byName.values()) {
      if (isSeen) this.#byName.set(name, [name, sinceMs, false]);
      else this.#byName.delete(name);
    }
  }
}

/**
 * To be called when a body has been stored. Call the result in each attempt to write the record
 * that references the body: it throws store_unavailable once a sweep may soon delete the body.
 */
export function bodyAgeCheck(clock: Clock, body: string | undefined): () => void {
  if (body === undefined) return noCheck;
  const storedMs = clock.wallMs();
  return () => {
    if (clock.wallMs() - storedMs < orphanDayMs / 2) return;
    throw failure("store_unavailable", `${body} was stored too long ago to be recorded now`);
  };
}

function noCheck(): void {}
