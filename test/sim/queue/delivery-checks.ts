/** What must be true of single deliveries: time to live, limits, order by priority, windows. */
import { epochMs } from "../sim-clock.ts";
import type { Evidence, Report } from "./checks.ts";
import { add, type Handed, numberOf, textOf } from "./history.ts";
import { isUncertain, type QueueOperation } from "./queue-network.ts";

/** Longest time from a backup to its restore. */
export const backupAgeMsMax = 3_000;

/** On a shared store, a dequeue may miss what another node has enqueued within this time. */
const sharedLagMs = 250;

export function checkDeliveries(evidence: Evidence, report: Report): void {
  for (const [messageId, handed] of evidence.history.handed) {
    for (const delivery of handed) {
      checkLimits(evidence, delivery, report);
      if (!evidence.clockFaults) checkOutlived(evidence, delivery, report);
    }
    if (!evidence.clockFaults) checkHolder(evidence, messageId, report);
  }
  if (!evidence.clockFaults) checkWindows(evidence, report);
  if (evidence.isFaultFree) checkPriority(evidence, report, evidence.exclusive ? 0 : sharedLagMs);
}

/** A message is not delivered beyond its limits on deliveries and failures. */
function checkLimits({ history }: Evidence, delivery: Handed, report: Report): void {
  const { messageId, attempts, failureAttempts, payload, operation } = delivery;
  const [firstCall] = history.enqueueCalls.get(payload) ?? [];
  if (firstCall === undefined) return;
  const maxDeliveries = numberOf(firstCall, "maxDeliveries") ?? 0;
  const maxAttempts = numberOf(firstCall, "maxAttempts") ?? 0;
  if (maxDeliveries > 0 && attempts > maxDeliveries) {
    report("P08 limit", messageId, `delivery ${attempts} (op ${operation.id}) of ${maxDeliveries}`);
  }
  if (failureAttempts >= maxAttempts) {
    const text = `delivered (op ${operation.id}) after ${failureAttempts} failures`;
    report("P08 limit", messageId, text);
  }
}

/** No message is delivered in a second that began after its TTL expired. */
function checkOutlived({ history, ledger }: Evidence, delivery: Handed, report: Report): void {
  const { messageId, payload, queue, operation } = delivery;
  // A redriven message (under a new id, if in a group) has no TTL.
  const ids = [messageId, ...ledger.idsOf(payload)];
  if (ids.some((id) => history.changesOf("redrive", { queue, id }).length > 0)) return;
  const ends = (history.enqueueCalls.get(payload) ?? []).map((call) => {
    const ttlSeconds = numberOf(call, "ttlSeconds");
    return ttlSeconds === undefined
      ? Number.POSITIVE_INFINITY
      : Math.ceil(call.returnedMs) + ttlSeconds * 1000;
  });
  // A lease's end is rounded up; this is the start of the second in which it was granted.
  const givenUnix = delivery.leaseExpiresAtUnix - delivery.visibilityTimeoutSeconds - 1;
  const givenMs = givenUnix * 1000 - epochMs;
  const endMs = Math.max(...ends, 0);
  // A time to live stands still between a backup and its restore.
  const stillMs = ledger.isRestoredBetween(0, operation.returnedMs) ? backupAgeMsMax : 0;
  if (endMs === 0 || givenMs < endMs + stillMs) return;
  const text = `delivered (op ${operation.id}) ${givenMs - endMs} ms after its time to live`;
  report("P08 time to live", messageId, text);
}

/** A holder's ack succeeds if its lease still runs and no other call tried to end it. */
function checkHolder({ history, ledger }: Evidence, messageId: string, report: Report): void {
  const settles = history.settles.get(messageId) ?? [];
  if (history.removalsOf(undefined, messageId).length > 0) return;
  for (const ack of settles) {
    const { outcome, about } = ack;
    if (ack.verb !== "ack" || outcome?.kind !== "failed" || isUncertain(outcome)) continue;
    if (!/lease|not_found/.test(outcome.code)) continue;
    // A batch also fails for the lease of another message.
    if ((numberOf(ack, "acks") ?? 1) > 1) continue;
    if (settles.some((other) => other !== ack && other.about.leaseId === about.leaseId)) continue;
    const held = history.handed.get(messageId)?.find(({ leaseId }) => leaseId === about.leaseId);
    if (held === undefined || !isLive(held, ack.returnedMs)) continue;
    if (ledger.isRestoredBetween(held.operation.returnedMs, ack.returnedMs)) continue;
    report("P08 holder", messageId, `ack ${ack.id} in time was answered ${outcome.code}`);
  }
}

function isLive({ leaseExpiresAtUnix }: Handed, atMs: number): boolean {
  return leaseExpiresAtUnix * 1000 > epochMs + atMs;
}

/** A stream never has more deliveries in flight than its window allows. */
function checkWindows({ history }: Evidence, report: Report): void {
  const streams = new Map<string, Handed[]>();
  for (const handed of history.handed.values()) {
    for (const delivery of handed) {
      if (numberOf(delivery.operation, "window") === undefined) continue;
      add(streams, textOf(delivery.operation, "owner") ?? "", delivery);
    }
  }
  for (const [owner, deliveries] of streams) {
    deliveries.sort((one, other) => one.operation.returnedAt - other.operation.returnedAt);
    for (const [at, { operation }] of deliveries.entries()) {
      const window = numberOf(operation, "window") ?? 0;
      const open = deliveries.slice(0, at + 1).filter((one) => {
        const ended = (history.settles.get(one.messageId) ?? []).some(
          // An extension may have made it shorter.
          ({ about, invokedAt }) =>
            about.leaseId === one.leaseId && invokedAt <= operation.returnedAt,
        );
        const isCancelled = history.removalsOf(undefined, one.messageId).length > 0;
        return !ended && !isCancelled && isLive(one, operation.returnedMs);
      });
      if (open.length <= window) continue;
      const text = `${open.length} in flight at op ${operation.id}, window ${window}`;
      report("P08 window", owner, text);
    }
  }
}

/** No message overtakes one of higher priority that has certainly been ready for `lagMs`. */
export function checkPriority(
  { history }: Pick<Evidence, "history">,
  report: Report,
  lagMs = 0,
): void {
  const waiting: { readonly made: QueueOperation; readonly first: Handed; priority: number }[] = [];
  for (const [messageId, [first]] of history.handed) {
    const made = history.made(messageId);
    // A stream leases ahead of what it hands out.
    const isDirect = first?.operation.about.window === undefined;
    const isPlain = made?.about.delaySeconds === 0 && made.about.group === undefined && isDirect;
    // A redrive resets every counter except the token, so the token marks a first delivery.
    if (first?.fencingToken !== 1 || made === undefined || !isPlain) continue;
    waiting.push({ made, first, priority: numberOf(made, "priority") ?? 0 });
  }
  for (const operation of history.operations) {
    const isStream = operation.about.window !== undefined;
    if (operation.verb !== "dequeue" || operation.outcome?.kind !== "ok" || isStream) continue;
    if (racesForNewRate(operation, history.operations)) continue;
    for (const { messageId } of operation.outcome.response as readonly Handed[]) {
      const taken = history.made(messageId);
      if (taken === undefined) continue;
      const lower = numberOf(taken, "priority") ?? 0;
      const overtaken = waiting.find(
        ({ made, first, priority }) =>
          made.about.queue === operation.about.queue &&
          priority > lower &&
          made.returnedAt < operation.invokedAt &&
          (lagMs === 0 || made.returnedMs + lagMs < operation.invokedMs) &&
          first.operation.invokedAt > operation.returnedAt,
      );
      if (overtaken === undefined) continue;
      const text = `${messageId} (op ${operation.id}) overtook ${overtaken.first.messageId}`;
      report("P08 priority", textOf(operation, "queue") ?? "", text);
    }
  }
}

/**
 * True if a rate began on the dequeue's queue while several messages were being leased side by
 * side, for one page or for several consumers. The rate admits any one of those.
 */
function racesForNewRate(dequeue: QueueOperation, operations: readonly QueueOperation[]): boolean {
  const beside = operations.filter(
    (other) =>
      other !== dequeue &&
      other.about.queue === dequeue.about.queue &&
      other.invokedAt < dequeue.returnedAt &&
      other.returnedAt > dequeue.invokedAt,
  );
  const isPage = (numberOf(dequeue, "pageSize") ?? 1) > 1;
  const isRace = isPage || beside.some(({ verb }) => verb === "dequeue");
  return isRace && beside.some(({ about }) => about.rate !== undefined && about.rate !== "none");
}
