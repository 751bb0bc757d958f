/**
 * The transaction that is crashed at every step. It changes two keys and metadata, adds one
 * attachment, deletes another and acks a message.
 */
import type { LeaseAddress } from "../../../src/api/keys.ts";
import type { Delivery } from "../../../src/api/queues.ts";
import type { Engine } from "../../../src/engine/engine.ts";

export const testTxnId = "000000000000000000v0";
export const testKeys = ["a", "b"] as const;
/** With them, a small batch is too small. They sort between the two, which thus are applied apart. */
const fillerKeys = ["a1", "a2", "a3"];
export const testQueue = "orders";

/** Too long to be inlined in a record, so it becomes a separate object. */
const longBytes = 10_000;
/** The TTL of all its leases. */
export const leaseSeconds = 40;

/** How the client ends the transaction. */
export type TxnEnd = "ack" | "release" | "decide" | "term" | "rollback" | "nack";

export function isCommit(end: TxnEnd): boolean {
  return end !== "rollback" && end !== "nack";
}

/** How far the client got with the call that ends the transaction. */
export interface TxnProgress {
  endRequested: boolean;
  endConfirmed: boolean;
}

function long(text: string): Buffer {
  return Buffer.from(JSON.stringify({ of: text, filler: "x".repeat(longBytes) }));
}

/** The initial data: both keys committed, `a` with an attachment, and one message. */
export async function prepareData(engine: Engine): Promise<void> {
  for (const key of testKeys) {
    const lease = { ...(await engine.acquire({ key, owner: "before", ttlSeconds: 20 })), key };
    await engine.update(lease, long(`${key} before`));
    if (key === "a") await engine.attachments.attach({ ...lease, name: "old" }, Buffer.from("old"));
    await engine.release(lease);
  }
  await engine.queues.enqueue({ queue: testQueue }, long("m"));
}

/** Runs the transaction until its last call returns. */
export async function runTransaction(
  engine: Engine,
  { end, isLarge }: { readonly end: TxnEnd; readonly isLarge: boolean },
  progress: TxnProgress,
): Promise<void> {
  const txnId = testTxnId;
  const [delivery] = await engine.queues.dequeue({
    queue: testQueue,
    owner: "teller",
    txnId,
    visibilityTimeoutSeconds: leaseSeconds,
  });
  if (delivery === undefined) throw new Error("no message");
  if (!(delivery.payload instanceof Uint8Array)) await delivery.payload.close();
  const leases: LeaseAddress[] = [];
  for (const key of testKeys) {
    const request = { key, owner: "teller", txnId, ttlSeconds: leaseSeconds };
    leases.push({ ...(await engine.acquire(request)), key });
  }
  const [a, b] = leases;
  if (a === undefined || b === undefined) throw new Error("no leases");
  await engine.update(a, Buffer.from('{"of":"a after"}'));
  await engine.attachments.attach({ ...a, name: "new" }, Buffer.from("new"));
  await engine.attachments.delete({ ...a, name: "old" });
  await engine.update(b, long("b after"));
  await engine.updateMetadata({ ...b, queryHidden: true });
  for (const key of isLarge ? fillerKeys : []) {
    const granted = await engine.acquire({ key, owner: "teller", txnId, ttlSeconds: leaseSeconds });
    await engine.update({ ...granted, key }, Buffer.from("{}"));
  }
  progress.endRequested = true;
  await endTransaction(engine, end, { delivery, lease: a });
  progress.endConfirmed = true;
}

async function endTransaction(
  engine: Engine,
  end: TxnEnd,
  { delivery, lease }: { readonly delivery: Delivery; readonly lease: LeaseAddress },
): Promise<unknown> {
  switch (end) {
    case "ack":
      return engine.queues.ack({ ...delivery });
    case "nack":
      return engine.queues.nack({ ...delivery, intent: "defer" });
    case "release":
      return engine.release(lease);
    case "decide":
      return engine.transactions.decide({ txnId: testTxnId, state: "commit" });
    case "term":
      // A coordinator's decision is recorded first, then applied to one participant at a time.
      return engine.transactions.decide({ txnId: testTxnId, state: "commit", tcTerm: 1 });
    default:
      return engine.transactions.decide({ txnId: testTxnId, state: "rollback" });
  }
}
