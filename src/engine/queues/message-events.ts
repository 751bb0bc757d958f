/** The events that watchers get for the changes of a message. Pure. */
import type { ChangeKind } from "../../api/observation.ts";
import type { ChangeDraft } from "../../ports/engine-ports.ts";
import { leaseEventFields } from "../keys/key-record.ts";
import { toSeconds } from "../time/seconds.ts";
import { isCancelled, type Message, type MessageLease, type MessageLocator } from "./message.ts";

/** A change of a message's record that became durable. */
interface MessageStep {
  readonly kind: "put" | "delete" | "dead letter";
  readonly before: Message;
  /** undefined when the record is gone. */
  readonly after: Message | undefined;
  readonly isCancel: boolean;
  /** An expired message may still have the lease of a consumer that died. */
  readonly isExpiry: boolean;
}

/**
 * The change event between two versions of a message. There is none for an extension, a group link,
 * or a change to a staged message: that is reported as enqueued when its transaction commits.
 */
export function messageChange(
  at: MessageLocator,
  { kind, before, after, isCancel, isExpiry }: MessageStep,
  nowMs: number,
): ChangeDraft | undefined {
  const { staged, lease: held } = before;
  if (staged !== undefined) {
    if (after === undefined || after.staged !== undefined) return undefined;
    return { ...messageEvent(at, "queue_enqueued", nowMs), txnId: staged.txnId };
  }
  if (isCancelled(before)) return undefined;
  if (isCancel || (after !== undefined && isCancelled(after))) {
    return { ...messageEvent(at, "queue_settled", nowMs, held), outcome: "cancelled" };
  }
  if (kind === "dead letter") return messageEvent(at, "queue_dead", nowMs, held);
  if (after?.lease !== undefined) {
    return after.lease.id === held?.id ? undefined : deliveryEvent(at, after, nowMs);
  }
  let outcome = isExpiry || held === undefined ? "expired" : "ack";
  if (after !== undefined) {
    if (held === undefined) return undefined;
    outcome = after.failureAttempts > before.failureAttempts ? "nack" : "defer";
  }
  return { ...messageEvent(at, "queue_settled", nowMs, held), outcome };
}

export function messageEvent(
  { namespace, queue, messageId }: MessageLocator,
  kind: ChangeKind,
  atUnixMs: number,
  lease?: MessageLease,
): ChangeDraft {
  return { kind, atUnixMs, namespace, queue, messageId, ...leaseEventFields(lease) };
}

export function deliveryEvent(at: MessageLocator, leased: Message, nowMs: number): ChangeDraft {
  const expiresAtUnix = toSeconds(leased.notVisibleUntilMs);
  return { ...messageEvent(at, "queue_delivered", nowMs, leased.lease), expiresAtUnix };
}
