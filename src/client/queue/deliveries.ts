/** Taking and returning deliveries, for callers that use the `Queues` interface directly. */
import { open } from "node:fs/promises";
import { chunksOf } from "../../api/bodies.ts";
import { failure, LockdError } from "../../api/errors.ts";
import type { BodyOut, LockdCall } from "../../api/lockd.ts";
import type { Delivery, DequeueRequest, Queues } from "../../api/queues.ts";
import { reasonOf } from "../../api/usage-error.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import { writing } from "../../platform/files/replace-file.ts";
import { abortLater } from "../../platform/pause.ts";
import { withoutRestartWait } from "../calls/holder-calls.ts";
import { isLate } from "../leases/late-grants.ts";
import { heldSince } from "../leases/lease-keeper.ts";
import { addressOf, visibilityOf, withCurrentEtag } from "./message-fields.ts";

/** Timeout of the nack that returns a message. */
const giveBackMsMax = 5_000;

interface ReceiveOptions {
  readonly clock: ClientClock;
  readonly call: LockdCall;
  /** Reads the payload. If it fails, the message returns to its queue. */
  readonly receive: (delivery: Delivery) => Promise<void>;
  readonly warn: (text: string) => void;
}

/**
 * Dequeues one message and hands it to `receive`. A message that arrives just after the call's
 * signal has aborted returns to its queue at once. A lease that may be old is extended first.
 * @throws waiting when the queue is empty; as `extend` if the lease has ended on its way
 */
export async function receiveOne(
  queues: Queues,
  request: DequeueRequest,
  options: ReceiveOptions,
): Promise<Delivery> {
  const { clock } = options;
  const { signal } = options.call;
  const sentAt = clock.monotonicMs();
  const call = { ...options.call, signal: signal === undefined ? undefined : abortLater(signal) };
  let [delivery] = await queues.dequeue({ ...request, pageSize: 1 }, call);
  if (delivery === undefined) throw failure("waiting", `queue ${request.queue} is empty`);
  const isUnwanted = signal?.aborted === true;
  try {
    signal?.throwIfAborted();
    if (isLate(heldSince(sentAt, visibilityOf(delivery).visibilityMs), clock)) {
      delivery = await extended(queues, delivery, options.call);
    }
    await options.receive(delivery);
    return delivery;
  } catch (error) {
    // After any other failure, a part of the payload may have reached a program.
    const isUnseen =
      isUnwanted || (error instanceof LockdError && error.code === "file_unwritable");
    await giveBack(queues, delivery, options.warn, isUnseen ? "unseen" : "defer");
    throw error;
  }
}

async function extended(queues: Queues, delivery: Delivery, call: LockdCall): Promise<Delivery> {
  const request = { ...addressOf(delivery), extendBySeconds: delivery.visibilityTimeoutSeconds };
  const { metaEtag, leaseExpiresAtUnix } = await queues.extend(request, call);
  // The state's lease ends with the message's.
  const state = delivery.state && { ...delivery.state, leaseExpiresAtUnix };
  return {
    ...delivery,
    metaEtag,
    leaseExpiresAtUnix,
    notVisibleUntilUnix: leaseExpiresAtUnix,
    state,
  };
}

/** Returns a message that no handler has seen. Best effort: it also returns when its lease ends. */
export async function giveBack(
  queues: Queues,
  delivery: Delivery,
  warn: (text: string) => void,
  intent: "unseen" | "defer" = "unseen",
): Promise<void> {
  const { correlationId } = delivery;
  const signal = AbortSignal.timeout(giveBackMsMax);
  try {
    const call = { ...withoutRestartWait, signal, correlationId: correlationId || undefined };
    await withCurrentEtag({ ...addressOf(delivery), intent }, (request) =>
      queues.nack(request, call),
    );
  } catch (error) {
    warn(`message ${delivery.messageId} comes back when its lease ends: ${reasonOf(error)}`);
  }
}

/** Writes a payload to a file, which gets mode 0600 if it is new. @throws file_unwritable */
export async function savePayload(payload: BodyOut, file: string, flags = "w"): Promise<void> {
  try {
    const handle = await writing(file, () => open(file, flags, 0o600));
    try {
      for await (const chunk of chunksOf(payload)) {
        await writing(file, () => handle.appendFile(chunk));
      }
    } finally {
      await handle.close();
    }
  } catch (error) {
    await closePayload(payload);
    throw error;
  }
}

/** Discards a payload, closing its stream if it has one. */
export async function closePayload(payload: BodyOut): Promise<void> {
  if (!(payload instanceof Uint8Array)) await payload.close();
}
