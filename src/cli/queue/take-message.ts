import { randomUUID } from "node:crypto";
import { tmpdir } from "node:os";
import path from "node:path";
import { chunksOf } from "../../api/bodies.ts";
import { exitCodes } from "../../api/error-registry.ts";
import type { BodyOut, LockdCall } from "../../api/lockd.ts";
import type { Delivery, DequeueRequest, Queues } from "../../api/queues.ts";
import { receiveOne, savePayload } from "../../client/queue/deliveries.ts";
import { noteShortDelivery } from "../lease/short-lease.ts";
import { note, writeOut } from "../output/output.ts";

/** Dequeues one message and writes its payload; returns the message to its queue if that fails. */
export function takeMessage(
  queues: Queues,
  request: DequeueRequest,
  { call, payloadPath }: { readonly call: LockdCall; readonly payloadPath: string },
): Promise<Delivery> {
  const receive = async (delivery: Delivery): Promise<void> => {
    await writePayload(delivery.payload, payloadPath);
    noteShortDelivery(delivery, request);
  };
  return receiveOne(queues, request, { call, receive, warn: note });
}

/** A unique temporary path, for when the user named no payload file. */
export function newPayloadPath(): string {
  return path.join(tmpdir(), `lockd-queue-${randomUUID()}.bin`);
}

/** Writes a payload to a file, or to stdout for `-`. @throws file_unwritable */
export async function writePayload(payload: BodyOut, file: string): Promise<void> {
  if (file !== "-") return await savePayload(payload, file);
  for await (const chunk of chunksOf(payload)) await writeOut(chunk);
}

/** Reports an empty queue; the legacy `lockd client ...` form exits with 0 in this case. */
export function endEmpty(longForm: boolean): void {
  note("no messages available (try again later)");
  process.exitCode = longForm ? exitCodes.ok : exitCodes.wouldBlock;
}

// Forwarding
export { closePayload } from "../../client/queue/deliveries.ts";
export const giveBack = (queues: Queues, delivery: Delivery) =>
  import("../../client/queue/deliveries.ts").then((to) => to.giveBack(queues, delivery, note));
export { isEmptyQueue } from "../../client/queue/deliveries.ts";
