/**
 * Checks every lease of a message as the store got it. That includes leases whose consumer got no
 * response, and messages that came from a transaction, a schedule or a redrive.
 */
import { epochMs } from "../sim-clock.ts";
import type { Evidence, Report } from "./checks.ts";
import { numberOf, textOf } from "./history.ts";
import type { Written } from "./ledger.ts";

export function checkLeases(evidence: Evidence, report: Report): void {
  const tokens = new Map<string, number>();
  for (const lease of evidence.ledger.leases) {
    const { messageId, message, before, atMs } = lease;
    const fail = (property: string, text: string): void =>
      report(property, messageId, `leased at ${atMs.toFixed(1)} ${text}`);
    const last = tokens.get(messageId) ?? 0;
    if (message.fencingToken <= last) fail("P02 tokens", `with a token that is not above ${last}`);
    tokens.set(messageId, message.fencingToken);
    const ahead = aheadInGroup(evidence, lease);
    if (ahead !== undefined) fail("P08 group order", `before ${ahead.messageId} was gone`);
    if (evidence.clockFaults) continue;
    if (before?.lease !== undefined && before.notVisibleUntilMs > epochMs + atMs) {
      fail("P01 holder", `while ${before.lease.owner} held it`);
    }
    const dueMs = dueMsOf(evidence, lease);
    if (atMs < dueMs) fail("P08 delay", `but was due at ${dueMs}`);
  }
}

/** A message that joined the group earlier, and is still there. */
function aheadInGroup({ ledger }: Evidence, lease: Written): Written | undefined {
  const { queue, messageId, message, atMs } = lease;
  if (message.group === undefined) return undefined;
  const group = ledger.arrivals.filter(
    (one) => one.queue === queue && one.message.group === message.group,
  );
  const place = group.findIndex((one) => one.messageId === messageId);
  return group.slice(0, place).find((one) => ledger.goneMs(one.messageId) > atMs);
}

/** The earliest end of the delay that its producer asked for, or its schedule, or the last nack. */
function dueMsOf({ history }: Evidence, lease: Written): number {
  const { queue, messageId, message, payload, atMs } = lease;
  const after = (fromMs: number, seconds = 0): number => Math.floor(fromMs) + seconds * 1000;
  const scheduledAt = message.attributes?.lockd_scheduled_at;
  const times = [typeof scheduledAt === "string" ? Date.parse(scheduledAt) - epochMs : 0];
  const [sent] = history.enqueueCalls.get(payload) ?? [];
  if (sent !== undefined) {
    const txnId = textOf(sent, "txnId");
    const fromMs = txnId === undefined ? sent.invokedMs : history.commitAskedMs(txnId);
    times.push(after(fromMs, numberOf(sent, "delaySeconds")));
  }
  for (const nack of history.settles.get(messageId) ?? []) {
    const isLast = nack.verb === "nack" && nack.about.fencingToken === message.fencingToken - 1;
    // A nack that used up the attempts makes a dead letter, which is due as soon as it is redriven.
    if (!isLast || nack.outcome?.kind !== "ok" || message.attempts === 1 || nack.invokedMs > atMs)
      continue;
    const wasRetried =
      history.mayBeRetried({ messageId }, nack.invokedMs, atMs) ||
      (nack.about.intent !== "defer" &&
        history.mayBeRetried({ queue, all: true }, nack.invokedMs, atMs));
    if (!wasRetried) times.push(after(nack.invokedMs, numberOf(nack, "delaySeconds")));
  }
  return Math.max(...times);
}
