/** Shortens the history of a long loop to what its commands usually need. Pure. */
import { shellLeasesMax } from "./shell-state.ts";
import {
  historyOf,
  isLeaseEvent,
  type LeaseEvent,
  type StagedChange,
  type TxnEvent,
} from "./txn-history.ts";

/** More than parallel jobs usually hold at a time. */
const recentLeasesMax = 128;

type IsRunning = (program: string) => boolean;

export function summarizeHistory(events: readonly TxnEvent[], isRunning: IsRunning): TxnEvent[] {
  // Merging comes first, because each release in a history looks at all of its changes.
  return withoutOldLeases(withMergedChanges(events, isRunning));
}

/** The first leases stay, because they are the locks around the loop, and so do changed ones. */
function withoutOldLeases(events: readonly TxnEvent[]): TxnEvent[] {
  const { acquiredBy, released, overflow, omitted } = historyOf(events);
  const all = [...new Set([...acquiredBy.keys(), ...overflow.keys()])];
  const kept = new Set([
    ...all.slice(0, shellLeasesMax),
    ...all.filter((leaseId) => !released.has(leaseId)).slice(-recentLeasesMax),
    ...[...released].slice(-recentLeasesMax),
    ...events.map((event) => (event.kind === "staged" ? event.leaseId : undefined)),
  ]);
  const nameOf = (event: LeaseEvent): string => `${event.kind} ${leaseIdOf(event)}`;
  // Under a run, a loop may acquire the same lease in each round.
  const latest = new Map(events.filter(isLeaseEvent).map((event) => [nameOf(event), event]));
  const rest = events.filter((event) => {
    if (!isLeaseEvent(event)) return event.kind !== "omitted";
    if (kept.has(leaseIdOf(event))) return latest.get(nameOf(event)) === event;
    omitted.add(event.kind);
    return false;
  });
  return [...rest, { kind: "omitted", kinds: [...omitted] }];
}

function leaseIdOf(event: LeaseEvent): string {
  return event.kind === "overflow" ? event.lease.leaseId : event.leaseId;
}

/** A program that has ended never asks which changes are its own, so its changes count as equal. */
function withMergedChanges(events: readonly TxnEvent[], isRunning: IsRunning): TxnEvent[] {
  const merged = new Map<string, StagedChange & { count: number }>();
  // Equal changes merge into the last one, because an update cancels only an earlier removal.
  const newestFirst = events.toReversed().flatMap((event): TxnEvent[] => {
    if (event.kind === "asked" || event.kind === "decided") merged.clear();
    if (event.kind !== "staged") return [event];
    // The outermost program stays, because no program at all would mean an unknown one.
    const by = event.by.filter((program) => program === event.by.at(-1) || isRunning(program));
    const change = { ...event, by, count: 0 };
    const text = JSON.stringify(change);
    const last = merged.get(text) ?? change;
    last.count += event.count ?? 1;
    merged.set(text, last);
    return last === change ? [change] : [];
  });
  return newestFirst.reverse();
}
