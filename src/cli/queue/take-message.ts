/** Dequeues a message and writes its payload; returns the message to the queue if that fails. */

import { randomUUID } from "node:crypto";
import { open } from "node:fs/promises";
import { tmpdir } from "node:os";
import path from "node:path";
import { chunksOf } from "../../api/bodies.ts";
import { exitCodes } from "../../api/error-registry.ts";
import { failure, LockdError } from "../../api/errors.ts";
import type { BodyOut, LockdCall } from "../../api/lockd.ts";
import type { Delivery, DequeueRequest, Queues } from "../../api/queues.ts";
import { reasonOf } from "../../api/usage-error.ts";
import { addressOf } from "../../client/queue/queue-terms.ts";
import { abortLater } from "../../platform/pause.ts";
import { writing } from "../../platform/replace-file.ts";
import { noteShortDelivery } from "../lease/short-lease.ts";
import { note, writeOut } from "../output/output.ts";

/** Timeout of the nack that returns a message. */
const giveBackMsMax = 5_000;

/**
 * Dequeues one message and writes its payload to `payloadPath`. The message is returned to the
 * queue at once if the write fails, or if it arrives after the signal aborted.
 */
export async function takeMessage(
  queues: Queues,
  request: DequeueRequest,
  target: { readonly call: LockdCall; readonly payloadPath: string },
): Promise<Delivery> {
  const { signal } = target.call;
  const call = { ...target.call, signal: signal === undefined ? undefined : abortLater(signal) };
  const [delivery] = await queues.dequeue({ ...request, pageSize: 1 }, call);
  if (delivery === undefined) throw failure("waiting", `queue ${request.queue} is empty`);
  try {
    signal?.throwIfAborted();
    await writePayload(delivery.payload, target.payloadPath);
    noteShortDelivery(delivery, request);
    return delivery;
  } catch (error) {
    await giveBack(queues, delivery);
    throw error;
  }
}

/** Nacks without counting a failure. Best effort: the message also returns when its lease ends. */
export async function giveBack(queues: Queues, delivery: Delivery): Promise<void> {
  const { correlationId } = delivery;
  const signal = AbortSignal.timeout(giveBackMsMax);
  try {
    const request = { ...addressOf(delivery), intent: "defer" };
    await queues.nack(request, { signal, correlationId: correlationId || undefined });
  } catch (error) {
    note(`message ${delivery.messageId} comes back when its lease ends: ${reasonOf(error)}`);
  }
}

/** A unique temporary path, for when the user named no payload file. */
export function newPayloadPath(): string {
  return path.join(tmpdir(), `lockd-queue-${randomUUID()}.bin`);
}

/** Writes a payload to a file (mode 0600 if new), or to stdout for `-`. @throws file_unwritable */
export async function writePayload(payload: BodyOut, file: string): Promise<void> {
  if (file === "-") {
    for await (const chunk of chunksOf(payload)) await writeOut(chunk);
    return;
  }
  try {
    const handle = await writing(file, () => open(file, "w", 0o600));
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

/** True when the error only means that no message arrived in time. */
export function isEmptyQueue(error: unknown): boolean {
  return error instanceof LockdError && error.code === "waiting";
}

/** Reports an empty queue; the legacy `lockd client ...` form exits with 0 in this case. */
export function endEmpty(longForm: boolean): void {
  note("no messages available (try again later)");
  process.exitCode = longForm ? exitCodes.ok : exitCodes.wouldBlock;
}
