/**
 * Messages on their way into frames. The engine leases none that a frame cannot hold. What is
 * leased for a caller who has left by now is given back; what was sent is the client's to defer.
 */
import { failure } from "../../api/errors.ts";
import type { BodyOutStream } from "../../api/lockd.ts";
import type { Delivery, DeliveryStream, DequeueRequest, ServedQueues } from "../../api/queues.ts";
import { ClientGone } from "../exchange.ts";
import type { FrameCall } from "./frame-call.ts";

export async function dequeue(
  queues: ServedQueues,
  request: DequeueRequest,
  call: FrameCall,
): Promise<{ readonly deliveries: readonly Delivery[] }> {
  return { deliveries: await sendable(queues, await queues.dequeue(checked(request), call), call) };
}

export async function subscribe(
  queues: ServedQueues,
  request: DequeueRequest,
  call: FrameCall,
): Promise<DeliveryStream> {
  const stream = await queues.subscribe(checked(request), call);
  return {
    async *[Symbol.asyncIterator]() {
      for await (const delivery of stream) {
        if (delivery.payload instanceof Uint8Array && !call.signal.aborted) yield delivery;
        else yield* await sendable(queues, [delivery], call);
      }
    },
    close: () => stream.close(),
  };
}

/** Frames let text pass where HTTP has a header, but the engine would read it as false. */
function checked(request: DequeueRequest): DequeueRequest {
  if (typeof request.txnBound !== "string" && typeof request.txnLocal !== "string") return request;
  throw failure("invalid_body", "txn_bound and txn_local must be true or false");
}

/** With their payloads in memory. @throws ClientGone, or what reading a payload throws */
async function sendable(
  queues: ServedQueues,
  page: readonly Delivery[],
  call: FrameCall,
): Promise<readonly Delivery[]> {
  const read: Delivery[] = [];
  try {
    for (const delivery of page) {
      const { payload } = delivery;
      read.push(payload instanceof Uint8Array ? delivery : await withBytes(delivery, payload));
    }
    if (call.signal.aborted) throw new ClientGone();
    return read;
  } catch (error) {
    // One that cannot be read stays leased, or it would come again at once and use up its attempts.
    const unsent = page.filter((_delivery, at) => at !== read.length);
    await Promise.allSettled(unsent.map((delivery) => queues.giveBack(delivery)));
    throw error;
  }
}

async function withBytes(delivery: Delivery, stream: BodyOutStream): Promise<Delivery> {
  try {
    const payload = Buffer.concat(await Array.fromAsync(stream));
    if (payload.length === delivery.payloadBytes) return { ...delivery, payload };
    throw new Error("a payload is not as long as its record says");
  } finally {
    await stream.close();
  }
}
