/** What the clocks that are kept in a store share. */
import type { Store } from "../ports/store.ts";
import { dedupePrefix, messagePrefix } from "../queues/message.ts";

/** The object that holds the clock's last reading. */
export const storeTimeName = ".lockd/clock";

/**
 * A smaller lead over the wall clock is slewed, not stepped: leases from before and after a step
 * back can be told apart only until the clock has caught up.
 */
export const backMsMin = 60_000;

/**
 * True if a clock that is this far ahead may step back. Not while the store has messages: their
 * delays would grow, and new ones would overtake the old.
 */
export async function mayStepBack(store: Store, aheadMs: number): Promise<boolean> {
  if (aheadMs <= backMsMin) return false;
  for (const prefix of [messagePrefix, dedupePrefix]) {
    const { names } = await store.list(prefix, { limit: 1 });
    if (names.length > 0) return false;
  }
  return true;
}
