/**
 * Shifts stored deadlines after a clock step. Whatever is running keeps its remaining time: leases,
 * deliveries, TTLs, the retention of transaction outcomes. Only delays follow the new time.
 */
import type { ClockStep } from "../ports/clock.ts";

/** Tolerance for timestamps, which are stored in whole seconds. */
const roundedMs = 1_000;

/** A period with a deadline, in milliseconds of the store's clock. */
export interface Term {
  /** When the deadline was written; may be rounded down by up to a second. */
  readonly writtenMs: number;
  readonly endsMs: number;
}

/** Translates a period to the current clock, undoing the steps since it was written. */
export type Kept = (term: Term) => Term;

/** Applies `kept` to times in whole seconds. */
export function keptUnix(writtenUnix: number, endsUnix: number, kept: Kept) {
  const { writtenMs, endsMs } = kept({ writtenMs: writtenUnix * 1000, endsMs: endsUnix * 1000 });
  return { writtenUnix: Math.ceil(writtenMs / 1000), endsUnix: Math.ceil(endsMs / 1000) };
}

export function keptTerm(term: Term, steps: readonly ClockStep[], nowMs: number): Term {
  let { writtenMs, endsMs } = term;
  for (const { atMs, byMs } of steps.slice(stepsBefore(writtenMs, steps, nowMs))) {
    const leftMs = endsMs - Math.max(atMs, writtenMs);
    writtenMs = atMs + byMs;
    endsMs = writtenMs + leftMs;
  }
  return { writtenMs, endsMs };
}

/**
 * How many steps preceded `writtenMs`. If the clock showed that time twice, the later one counts. A
 * write shortly before a crash may be later than the next step's `atMs`: the closest fit wins.
 */
function stepsBefore(writtenMs: number, steps: readonly ClockStep[], nowMs: number): number {
  let [found, leastMs] = [0, Number.POSITIVE_INFINITY];
  for (let count = steps.length; count >= 0; count -= 1) {
    const begun = steps[count - 1];
    if (begun !== undefined && writtenMs < begun.atMs + begun.byMs - roundedMs) continue;
    const beyondMs = Math.max(0, writtenMs - (steps[count]?.atMs ?? nowMs) - roundedMs);
    if (beyondMs < leastMs) [found, leastMs] = [count, beyondMs];
  }
  return found;
}
