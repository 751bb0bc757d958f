/**
 * The payload files that `lockd dequeue` names itself. A name is computed from its delivery, so a
 * command that ends the delivery finds the file by its ids alone, and can delete no other file.
 */
import { unlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { orUndefined } from "../../api/or-undefined.ts";
import type { AckRequest } from "../../api/queues.ts";

type DeliveryIds = Pick<AckRequest, "queue" | "messageId" | "leaseId" | "fencingToken">;

/** A hash, because other users can list the directory, and the ids are enough to ack. */
export function payloadFileOf(ids: DeliveryIds, directory = tmpdir()): string {
  const text = [ids.queue, ids.messageId, ids.leaseId, ids.fencingToken].join().toLowerCase();
  // Every command loads this file, and most of them start faster without cryptography.
  const name = process.getBuiltinModule("node:crypto").hash("sha256", text).slice(0, 32);
  return path.resolve(directory, `lockd-queue-${name}.bin`);
}

/** Never throws: the delivery is over, whether or not its file can be deleted. */
export function removePayloadFile({ payloadFile }: { readonly payloadFile?: string | undefined }) {
  if (payloadFile !== undefined) orUndefined(() => unlinkSync(payloadFile));
}
