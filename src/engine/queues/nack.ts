/** The transitions that end a delivery without an ack. Pure, like those in `transitions.ts`. */
import type { View } from "../records/decision.ts";
import { isLeased, isPastTtl, type Message, type StoredMessage } from "./message.ts";
import type { CheckedNack } from "./requests.ts";
import {
  droppedErrorText,
  type HeldMessage,
  heldMessage,
  keep,
  type MessageDecision,
  requeued,
  toDeadLetter,
} from "./transitions.ts";

export type NackEffect = Pick<CheckedNack, "intent" | "lastError" | "delayMs">;

/** Ends the delivery as its holder asks. In a transaction nothing is written: the rollback does. */
export function nack(
  current: StoredMessage | undefined,
  request: CheckedNack,
  view: View,
): MessageDecision<HeldMessage> {
  const held = heldMessage(current, request.claim, view.nowMs, request.metaEtag);
  if (held.lease.explicit) return keep(held);
  const decision = applyNack(held.message, request, view);
  return { ...decision, result: { ...held, message: decision.result, etag: view.writeId } };
}

/**
 * Applies a nack to a message that a rollback has requeued, unless it was redelivered since. The
 * rollback has mostly done so itself, so the failure is counted from the message as delivered.
 */
export function nackAfterRollback(
  current: StoredMessage | undefined,
  { fencingToken, attempts, failureAttempts, lease }: Message,
  request: CheckedNack,
  view: View,
): MessageDecision<StoredMessage | undefined> {
  if (current?.message.fencingToken !== fencingToken || current.message.lease) return keep(current);
  // The delivery is undone already, or its dead letter has been redriven.
  if (current.message.attempts !== attempts) return keep(current);
  const message = { ...current.message, failureAttempts, lease };
  const dueMs = request.delayMs > 0 ? undefined : message.notVisibleUntilMs;
  const decision = applyNack(message, request, view, dueMs);
  return { ...decision, result: { message: decision.result, etag: view.writeId } };
}

/** What a nack makes of a delivered message. The result is the message with its new counts. */
export function applyNack(
  message: Message,
  { intent, lastError: given, delayMs }: NackEffect,
  view: View,
  dueMs = view.nowMs + delayMs,
): MessageDecision<Message> {
  const { nowMs } = view;
  const lastError = given === undefined || view.claimRoom() ? given : { message: droppedErrorText };
  const hasFailed = intent !== "defer";
  const failureAttempts = message.failureAttempts + (hasFailed ? 1 : 0);
  const next =
    intent === "unseen"
      ? undelivered(message, nowMs)
      : { ...requeued(message, dueMs), failureAttempts, hasFailed, lastError };
  // As after its last attempt, a message whose TTL is over expires instead.
  if (intent !== "permanent" || isPastTtl(next, nowMs)) return { kind: "put", next, result: next };
  return { ...toDeadLetter(next, "permanent_failure", nowMs), result: next };
}

/** Undoes a delivery that never reached its consumer, unless the message has moved on since. */
export function giveBack(
  current: StoredMessage | undefined,
  leaseId: string,
  nowMs: number,
): MessageDecision<boolean> {
  if (current?.message.lease?.id !== leaseId) return keep(false);
  const { message } = current;
  // Only its transaction's outcome may end an expired delivery in one.
  if (message.lease?.explicit === true && !isLeased(message, nowMs)) return keep(false);
  return { kind: "put", next: undelivered(message, nowMs), result: true };
}

/**
 * The message with the count, the place and the last error that it had before its delivery. The
 * fencing token stays used. A clock that was set back must not delay it.
 */
function undelivered(message: Message, nowMs: number): Message {
  const { dueMs = message.enqueuedAtMs, lastError } = message.lease?.before ?? {};
  const attempts = message.attempts - 1;
  return { ...requeued(message, Math.min(dueMs, nowMs)), attempts, lastError };
}
