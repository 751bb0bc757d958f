/** Derives change events from two versions of a message's record. Pure. */

import type { ChangeKind } from "../../api/observation.ts";
import { leaseEventFields } from "../keys/key-record.ts";
import type { ChangeDraft } from "../ports/engine-ports.ts";
import { toSeconds } from "../time/seconds.ts";
import type { Message, MessageLease, MessageLocator } from "./message.ts";

/** A change of a message's record that became durable. */
interface MessageStep {
  readonly kind: "put" | "delete" | "dead letter";
  readonly before: Message;
  /** undefined when the record is gone. */
  readonly after: Message | undefined;
}

/**
 * Undefined for changes without an event: an extension, a group link, or any change to a message
 * still staged in a transaction. Such a message is reported as enqueued when that commits.
 */
export function messageChange(
  at: MessageLocator,
  { kind, before, after }: MessageStep,
  nowMs: number,
): ChangeDraft | undefined {
  const { staged, lease: held } = before;
  if (staged !== undefined) {
    if (after === undefined || after.staged !== undefined) return undefined;
    return { ...messageEvent(at, "queue_enqueued", nowMs), txnId: staged.txnId };
  }
  if (kind === "dead letter") return messageEvent(at, "queue_dead", nowMs, held);
  if (after?.lease !== undefined) {
    const { lease } = after;
    if (lease.id === held?.id) return undefined;
    const expiresAtUnix = toSeconds(after.notVisibleUntilMs);
    return { ...messageEvent(at, "queue_delivered", nowMs, lease), expiresAtUnix };
  }
  let outcome = held === undefined ? "expired" : "ack";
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
