/** Process warnings for a program that would otherwise take no jobs, or lose one, in silence. */

import { reasonOf } from "../../api/usage-error.ts";
import type { ClientBase } from "../calls/client-base.ts";
import { outageReason } from "../queue/reconnect.ts";

/** Programs that serve requests often never await `done`. */
export function warnOfEnd({ options }: ClientBase, name: string, error: unknown): void {
  const detail = reasonOf(error);
  options.logger.warn("client.consumer.ended", { name, error: detail });
  const text = `the consumer "${name}" has given up, and its group takes no more messages`;
  process.emitWarning(text, { type: "LockdWarning", code: "LOCKD_CONSUMERS_ENDED", detail });
}

/**
 * Once for each outage: wrong credentials can look like an outage for ever.
 * @param isHeard true if `onError` gets the error, so that only the outage's end needs a warning
 */
export function warnOfOutage(
  { shared }: ClientBase,
  name: string,
  error: unknown,
  isHeard: boolean,
): void {
  const key = `consumer.outage ${name}`;
  if (shared.warned.has(key)) return;
  shared.warned.add(key);
  if (isHeard) return;
  const text = `the consumer "${name}" cannot take messages, and keeps trying`;
  const detail = outageReason(error);
  process.emitWarning(text, { type: "LockdWarning", code: "LOCKD_CONSUMER_RETRYING", detail });
}

/** For the first worker of a consumer that gets a response after `warnOfOutage`. */
export function warnOfRecovery({ shared }: ClientBase, name: string): void {
  if (!shared.warned.delete(`consumer.outage ${name}`)) return;
  const text = `the consumer "${name}" can take messages again`;
  process.emitWarning(text, { type: "LockdWarning", code: "LOCKD_CONSUMER_RECOVERED" });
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
