/** Process warnings for a program that would otherwise take no jobs, or lose one, in silence. */
import { reasonOf } from "../../api/usage-error.ts";
import type { ClientBase } from "../calls/client-base.ts";

/** Programs that serve requests often never await `done`. */
export function warnOfEnd({ options }: ClientBase, name: string, error: unknown): void {
  const detail = reasonOf(error);
  options.logger.warn("client.consumer.ended", { name, error: detail });
  const text = `the consumer "${name}" has given up, and its group takes no more messages`;
  process.emitWarning(text, { type: "LockdWarning", code: "LOCKD_CONSUMERS_ENDED", detail });
}

/** For a consumer without `onError`, once: wrong credentials can look like an outage for ever. */
export function warnOfOutage({ shared }: ClientBase, name: string, error: unknown): void {
  const key = `consumer.outage ${name}`;
  if (shared.warned.has(key)) return;
  shared.warned.add(key);
  const text = `the consumer "${name}" cannot take messages, and keeps trying`;
  const detail = reasonOf(error);
  process.emitWarning(text, { type: "LockdWarning", code: "LOCKD_CONSUMER_RETRYING", detail });
}

/** Once: a handler that returns when its signal aborts may have given up, and its job is lost. */
export function warnOfAckAfterStop({ shared }: ClientBase, name: string, messageId: string): void {
  const key = `consumer.ack_after_stop ${name}`;
  if (shared.warned.has(key)) return;
  shared.warned.add(key);
  const text = `message ${messageId} of "${name}" counts as done, although its handler was stopped`;
  const detail = "A handler that gives up must throw. group.drain() lets running handlers finish.";
  process.emitWarning(text, { type: "LockdWarning", code: "LOCKD_ACK_AFTER_STOP", detail });
}
