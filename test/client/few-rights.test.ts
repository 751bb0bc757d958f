/** The library with certificates for one namespace: no feature may need more behind the scenes. */
import { afterAll, expect, onTestFinished, test, vi } from "vitest";
import { createClient, ForbiddenError } from "../../src/index.ts";
import type { Perm } from "../../src/security/claims.ts";
import { TestCa } from "../support/certificates.ts";
import { startRealServer } from "../support/real-server.ts";

const ca = await TestCa.make();
const server = await startRealServer({ tls: { server: await ca.server() } });
afterAll(() => server.stop());

async function holderOf(claims: Record<string, Perm>) {
  const client = createClient({ endpoints: server.url, bundlePem: (await ca.client(claims)).pem });
  onTestFinished(() => client.close());
  return client;
}

const terms = { owner: "w", ttlMs: 600_000 };

test("the overview and the events cover what the certificate may read", async () => {
  const user = await holderOf({ a: "r", b: "w" });
  const admin = await holderOf({ ALL: "rw" });
  const events = user.observation.events()[Symbol.asyncIterator]();
  expect((await events.next()).value).toMatchObject({ kind: "ready" });
  for (const namespace of ["b", "a"]) await admin.acquire({ ...terms, namespace, key: "k" });
  expect((await events.next()).value).toMatchObject({ kind: "lease_granted", namespace: "a" });
  const seenBy = async ({ observation }: typeof user) =>
    (await observation.overview()).leases.map(({ namespace }) => namespace).sort();
  expect([await seenBy(user), await seenBy(admin)]).toEqual([["a"], ["a", "b"]]);
  await expect(user.observation.overview({ namespaces: ["b"] })).rejects.toThrow(ForbiddenError);
});

test("rw on one namespace is enough for a transaction of keys and messages", async () => {
  const user = await holderOf({ default: "rw" });
  await user.enqueue("in", "x");
  await user.transaction(async (txn) => {
    await txn.dequeue("in");
    await (await txn.acquire("total")).save(1);
    await txn.enqueue("out", "y");
  }, terms);
  expect(await user.load("total")).toBe(1);
});

test("a writer updates a key; a transaction that it may not decide frees its keys", async () => {
  const writer = await holderOf({ default: "w" });
  await writer.acquireForUpdate({ ...terms, key: "w" }, (held) => held.save(1));
  const refused = writer.transaction(async (txn) => (await txn.acquire("w")).save(2), terms);
  await expect(refused).rejects.toThrow(ForbiddenError);
  const next = await writer.acquire({ ...terms, key: "w", waitMs: 0 });
  expect(await next.load()).toBe(1);
});

test("a worker that may only write to the next queue commits its follow-up", async () => {
  const admin = await holderOf({ ALL: "rw" });
  const worker = await holderOf({ from: "r", to: "w" });
  await admin.enqueue("jobs", "x", { namespace: "from" });
  const job = await worker.dequeue("jobs", { owner: "w", namespace: "from" });
  await worker.enqueue("jobs", "y", { namespace: "to", txnId: job?.txnId });
  await job?.ack();
  const count = async (namespace: string) =>
    (await Array.fromAsync(admin.queues.peek("jobs", { namespace }))).length;
  expect([await count("from"), await count("to")]).toEqual([0, 1]);
});

test("an ack does not commit a message that its certificate could not have sent", async () => {
  const admin = await holderOf({ ALL: "rw" });
  const worker = await holderOf({ narrow: "rw" });
  await admin.enqueue("jobs", "x", { namespace: "narrow" });
  const job = await worker.dequeue("jobs", { owner: "w", namespace: "narrow" });
  await admin.enqueue("jobs", "y", { namespace: "wide", txnId: job?.txnId });
  await expect(job?.ack()).rejects.toThrow(ForbiddenError);
  await job?.nack();
});

test("rw on one namespace is enough to commit what has joined, and for a warning", async () => {
  const user = await holderOf({ default: "rw" });
  await user.transaction(({ txnId }) => user.enqueue("joined", "x", { txnId }));
  expect(await Array.fromAsync(user.queues.peek("joined"))).toHaveLength(1);
  const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  onTestFinished(() => warn.mockRestore());
  const lease = await user.acquire("unchanged", terms);
  await user.enqueue("joined", "y", { txnId: lease.txnId });
  await lease.release();
  expect(warn.mock.calls).toEqual([[expect.stringContaining("stay staged"), "LockdWarning"]]);
});

test("a rollback frees an unchanged key beside a message that it may not discard", async () => {
  const admin = await holderOf({ ALL: "rw" });
  const user = await holderOf({ narrow: "rw" });
  const lease = await user.acquire("k", { ...terms, namespace: "narrow" });
  await admin.enqueue("jobs", "y", { namespace: "wide", txnId: lease.txnId });
  await lease.release({ rollback: true });
  expect((await user.describe("k", { namespace: "narrow" })).leaseId).toBeUndefined();
  expect(await admin.txn.replay(lease.txnId)).toMatchObject({ state: "pending" });
});

test("a transaction that may not commit its client's own message fails", async () => {
  const writer = await holderOf({ default: "w" });
  const run = writer.transaction(({ txnId }) => writer.enqueue("refused", "x", { txnId }));
  await expect(run).rejects.toThrow(ForbiddenError);
});
