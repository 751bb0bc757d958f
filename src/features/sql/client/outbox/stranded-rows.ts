/**
 * Finds the rows that stay in the outbox for another store. That store may have been replaced, as
 * by a restore, or it may rightly share the database. In the second case it has a forwarder, which
 * leaves a sign on the rows every few seconds, even while it cannot reach its store.
 */
import type { OutboxGroup } from "./outbox-table.ts";

/** Twice the time between two searches of a forwarder. */
const idleMsMax = 10_000;

/** Rows that are this idle are reported at once when a program starts, since it may end soon. */
const idleAtStartMsMax = 60_000;

/** Milliseconds between two looks at the whole table while no other store has rows. */
const quietIntervalMs = 60_000;

/** True if nobody forwards these rows. Those that were set aside have had their own warning. */
export function isStranded({ state, idleMs }: OutboxGroup): boolean {
  return state !== "refused" && idleMs >= idleMsMax;
}

/** What one forwarder has seen of the rows for other stores. */
export class OtherStores {
  /** The oldest row of each group at the last look; undefined before the first one. */
  #seen: ReadonlySet<string> | undefined;
  #reported: ReadonlySet<string> = new Set();
  #dueMs = Number.NEGATIVE_INFINITY;

  isDue(nowMs: number): boolean {
    return nowMs >= this.#dueMs;
  }

  /** Takes the groups of the other stores, and returns the stranded ones that are news. */
  look(groups: readonly OutboxGroup[], nowMs: number): readonly OutboxGroup[] {
    const open = groups.filter(({ state }) => state !== "refused");
    // A long transaction commits rows that are old already, so a row must be seen twice.
    const hasStayed = ({ oldest, idleMs }: OutboxGroup): boolean =>
      this.#seen?.has(oldest.id) ?? idleMs >= idleAtStartMsMax;
    const stranded = open.filter((group) => isStranded(group) && hasStayed(group));
    const news = stranded.filter(({ oldest }) => !this.#reported.has(oldest.id));
    this.#seen = new Set(open.map(({ oldest }) => oldest.id));
    this.#reported = new Set(stranded.map(({ oldest }) => oldest.id));
    this.#dueMs = stranded.length < open.length ? nowMs : nowMs + quietIntervalMs;
    return news;
  }
}
