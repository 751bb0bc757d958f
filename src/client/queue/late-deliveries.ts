/** Keeps a delivery whose lease may have ended from a program; see `leases/late-grants.ts`. */
import { failure } from "../../api/errors.ts";
import type { Delivery, DequeueRequest } from "../../api/queues.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import type { ClientBase } from "../calls/client-base.ts";
import { withoutRestartWait } from "../calls/holder-calls.ts";
import { afterRenewal } from "../leases/late-grants.ts";
import { clockDriftFraction, roundedMs } from "../leases/lease-keeper.ts";
import type { Message } from "./message.ts";
import { visibilityOf } from "./message-fields.ts";

/**
 * Dates the deliveries of a subscription, which have no requests of their own. The server's clock
 * says how much later a lease began than the previous one, whatever our wall clock reads.
 */
export class DeliveryTimes {
  readonly #clock: ClientClock;
  readonly #subscribedAt: number;
  /** The previous lease began at `serverMs` by the server's clock, and not before `sentAt`. */
  #previous: { readonly sentAt: number; readonly serverMs: number } | undefined;

  /** Make it before the subscription is sent. */
  constructor(clock: ClientClock) {
    this.#clock = clock;
    this.#subscribedAt = clock.monotonicMs();
  }

  /** The earliest time, by our monotonic clock, at which the delivery's lease can have begun. */
  earliestMs(delivery: Delivery): number {
    if (this.#previous === undefined) return this.#subscribedAt;
    const nowMs = this.#clock.monotonicMs();
    const laterMs = beginningOf(visibilityOf(delivery)) - this.#previous.serverMs;
    const beganMs = this.#previous.sentAt + laterMs - Math.abs(laterMs) * clockDriftFraction;
    // A time in the future shows that the server's clock was set.
    if (beganMs > nowMs + roundedMs) return this.#subscribedAt;
    return Math.max(this.#subscribedAt, Math.min(beganMs, nowMs));
  }

  /** Call it as late as possible: each extension of the message makes the next date more exact. */
  note(message: Message): void {
    this.#previous = { sentAt: message.hold.sentAt, serverMs: beginningOf(message) };
  }
}

function beginningOf({ leaseExpiresAt, visibilityMs }: ReturnType<typeof visibilityOf>): number {
  return leaseExpiresAt.getTime() - visibilityMs;
}

/** Extends the message's lease, and calls `start` while that surely runs. @throws as `extend` */
export async function afterExtension<T>(
  client: ClientBase,
  message: Message,
  signal: AbortSignal | undefined,
  start: () => T,
): Promise<Awaited<T>> {
  const { clock, keepAliveTimeoutMs: timeoutMs } = client.options;
  const renew = () =>
    message.extendNow({ ...withoutRestartWait, byMs: message.visibilityMs, timeoutMs, signal });
  const what = `the lease of message ${message.messageId}`;
  try {
    return await afterRenewal({ clock, what, renew, hold: () => message.hold }, start);
  } catch (error) {
    if (signal?.aborted !== true) {
      const { queue, messageId } = message;
      client.warnOnce("client.queue.late_delivery", { queue, messageId, error: String(error) });
    }
    throw error;
  }
}

/**
 * False if the lease of a late delivery could not be extended. Its message then comes again.
 * @throws txn_conflict in a transaction, whose commit would ack a message that nobody has seen
 */
export async function confirmDelivery(
  client: ClientBase,
  message: Message,
  { txnId }: DequeueRequest,
  signal: AbortSignal | undefined,
): Promise<boolean> {
  try {
    return await afterExtension(client, message, signal, () => true);
  } catch (cause) {
    let outcomeUnknown = false;
    await message.giveBack({ failed: false }).catch(() => {
      // The message may still take part in the transaction, which then must not commit.
      outcomeUnknown = true;
    });
    signal?.throwIfAborted();
    if (txnId === undefined) return false;
    const detail = `message ${message.messageId} arrived too late for transaction ${txnId}`;
    throw failure("txn_conflict", detail, { operation: "dequeue", outcomeUnknown, cause });
  }
}
