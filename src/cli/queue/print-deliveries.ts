/** `lockd subscribe`: messages as lines of JSON. */

import { isUtf8 } from "node:buffer";
import path from "node:path";
import { exitCodes } from "../../api/error-registry.ts";
import { printJson } from "../../api/json-text.ts";
import type { Delivery, DequeueRequest, Queues } from "../../api/queues.ts";
import { reasonOf } from "../../api/usage-error.ts";
import { isEmptyQueue } from "../../client/queue/deliveries.ts";
import { addressOf } from "../../client/queue/queue-terms.ts";
import { mayRetry, reconnectPauseMs } from "../../client/queue/reconnect.ts";
import { collected } from "../input/input.ts";
import { noteShortDelivery } from "../lease/short-lease.ts";
import { writeOut } from "../output/output.ts";
import { pauseOrAbort } from "../pause.ts";
import { deliveryJson } from "./delivery-output.ts";
import { endEmpty, writePayload } from "./take-message.ts";

/** Largest payload that is printed as text rather than base64. */
const textBytesMax = 64 * 1024;

export interface PrintTerms {
  readonly take: DequeueRequest;
  readonly max: number;
  readonly ack: boolean;
  /** If set, payloads are written here as `<message_id>.bin` instead of being printed. */
  readonly payloadDirectory: string | undefined;
  readonly signal: AbortSignal;
  readonly say: (text: string) => void;
}

/** @returns the exit code @throws permanent queue errors */
export async function printDeliveries(queues: Queues, terms: PrintTerms): Promise<number> {
  const { signal, max, take, say } = terms;
  let printed = 0;
  for (let failures = 0; ; failures += 1) {
    const before = printed;
    let failure: unknown;
    try {
      signal.throwIfAborted();
      const stream = await queues.subscribe(take, { signal });
      try {
        for await (const delivery of stream) {
          noteShortDelivery(delivery, take);
          await printDelivery(queues, delivery, terms);
          printed += 1;
          if (printed >= max || signal.aborted) return exitCodes.ok;
        }
      } finally {
        await stream.close();
      }
    } catch (error) {
      if (!signal.aborted && !isEmptyQueue(error) && !mayRetry(error)) throw error;
      failure = error;
    }
    if (printed >= max || signal.aborted) return exitCodes.ok;
    if (printed > before) failures = 0;
    if (isEmptyQueue(failure) && take.waitSeconds !== 0) {
      if (printed > 0) return exitCodes.ok;
      endEmpty(false);
      return exitCodes.wouldBlock;
    }
    if (failure instanceof Error && failures === 0 && !isEmptyQueue(failure)) {
      say(`${failure.message}; trying again`);
    }
    await pauseOrAbort(reconnectPauseMs(failures, failure), signal);
  }
}

async function printDelivery(
  queues: Queues,
  delivery: Delivery,
  { payloadDirectory, ack, say }: PrintTerms,
): Promise<void> {
  const { payload, messageId } = delivery;
  if (payloadDirectory === undefined) {
    const bytes = payload instanceof Uint8Array ? payload : await collected(payload);
    const json = { ...deliveryJson(delivery, undefined), ...payloadFields(bytes) };
    await writeOut(`${printJson(json)}\n`);
  } else {
    const file = path.join(payloadDirectory, `${messageId}.bin`);
    await writePayload(payload, file);
    await writeOut(`${printJson(deliveryJson(delivery, file))}\n`);
  }
  if (!ack) return;
  try {
    const { correlationId } = delivery;
    await queues.ack(addressOf(delivery), { correlationId: correlationId || undefined });
  } catch (error) {
    say(`message ${messageId}: ${reasonOf(error)}`);
  }
}

/** Small text as it is, anything else as base64. */
function payloadFields(bytes: Uint8Array): { payload: string } | { payload_base64: string } {
  const buffer = Buffer.from(bytes);
  const isText = bytes.length <= textBytesMax && isUtf8(bytes);
  return isText ? { payload: buffer.toString() } : { payload_base64: buffer.toString("base64") };
}
