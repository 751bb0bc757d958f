/** Options come from JSON and from databases, where an absent value is `null`. */
import { expect, onTestFinished, test } from "vitest";
import { leaseOptions } from "../../src/client/leases/with-lease.ts";
import { dequeueOptions, enqueueOptions } from "../../src/client/queue/queue-signatures.ts";
import { type Lockd, openLockd, startConsumers } from "../../src/index.ts";

/** Each of the options as `null`, and then `given`. */
function nulls(options: object | string, given: object = {}): never {
  const names = typeof options === "string" ? options.split(" ") : Object.keys(options);
  return { ...Object.fromEntries(names.map((name) => [name, null])), ...given } as never;
}

const ofCall = "namespace signal timeoutMs correlationId";

async function open(): Promise<Lockd> {
  const lockd = await openLockd({ store: "mem://" });
  onTestFinished(() => lockd.close());
  return lockd;
}

class Job {
  unique = null;
  priority = 3;
}

test.each<[string, (lockd: Lockd) => Promise<unknown>]>([
  ["enqueue", (lockd) => lockd.enqueue("q", "x", nulls(enqueueOptions))],
  ["no options", (lockd) => lockd.enqueue("q", "x", null as never)],
  ["an instance", (lockd) => lockd.enqueue("q", "x", new Job() as never)],
  ["a batch", (lockd) => lockd.enqueueMany("q", [{ payload: "x" }], nulls(enqueueOptions))],
  [
    "a message of a batch",
    (lockd) => lockd.enqueueMany("q", [nulls("unique group dedupeKey ttlMs", { payload: "x" })]),
  ],
  [
    "a transaction",
    (lockd) =>
      lockd.transaction(
        (tx) => tx.enqueue("q", "x", nulls(enqueueOptions)),
        nulls("signal timeoutMs ttlMs"),
      ),
  ],
  [
    "a batch in a transaction",
    (lockd) =>
      lockd.transaction((tx) =>
        tx.enqueueMany("q", [nulls("unique group dedupeKey", { payload: "x" })], nulls(ofCall)),
      ),
  ],
])("null is no option of a message: %s", async (_, enqueue) => {
  const lockd = await open();
  await enqueue(lockd);
  await enqueue(lockd);
  const taken = await lockd.dequeueBatch("q", nulls(dequeueOptions, { owner: "w", pageSize: 5 }));
  expect(taken).toHaveLength(2);
  await taken[0]?.extend(nulls("byMs signal"));
  await taken[0]?.nack(nulls("delayMs intent signal"));
});

test("null is no option of a lease, alone or in a transaction", async () => {
  const lockd = await open();
  const backoff = nulls("baseMs maxMs multiplier jitterMs failureRetries");
  const options = nulls(leaseOptions, { backoff });
  await lockd.withLease("k", (lease) => lease.save(1, nulls("expectedSha256 signal")), options);
  await (await lockd.acquire(nulls(leaseOptions, { key: "k", owner: "o", ttlMs: 9_000 }))).close();
  await lockd.transaction(async (tx) => {
    await tx.acquire(nulls(leaseOptions, { key: "a" }), options);
    await tx.acquireAll(["b"], options);
    await tx.acquire("c", null as never);
  });
  await lockd.modify("k", (count) => Number(count) + 1, nulls(`waitMs ${ofCall}`));
  expect(await lockd.load("k", nulls(`leaseId public ${ofCall}`))).toBe(2);
  const request = nulls("lql selector namespace limit cursor engine refresh fields return");
  expect(await lockd.query(request)).toMatchObject({ keys: ["k"] });
  const keyless = lockd.withLease(nulls("key", { owner: "o", ttlMs: 9_000 }), async () => {});
  await expect(keyless).rejects.toThrow("the key is missing or empty");
});

test("null is no option of a schedule", async () => {
  const { schedules } = await open();
  const when = { cron: "@daily", queue: "q" };
  await schedules.add("n", when);
  const names = "timeZone payload contentType maxAttempts maxDeliveries priority group attributes";
  const options = nulls(`${names} visibilityMs ttlMs noOverlap ${ofCall}`, when);
  expect(await schedules.add("n", options)).toMatchObject({ outcome: "unchanged" });
});

test("null is no option of a consumer", async () => {
  const lockd = await open();
  await lockd.enqueue("q", "x");
  const handled = Promise.withResolvers<void>();
  const names =
    "name namespace withState settle database workers retryDelayMs onStart onStop onError";
  const subscribe = nulls("owner visibilityMs waitMs prefetch");
  const handler = async () => handled.resolve();
  const config = nulls(names, { queue: "q", handler, subscribe });
  await using group = startConsumers(lockd, [config], nulls("signal"));
  await handled.promise;
  await group.drain(nulls("timeoutMs"));
  expect(await lockd.dequeue("q", { owner: "w", waitMs: "none" })).toBeNull();
});

test("null is the result of an ack", async () => {
  const lockd = await open();
  await lockd.queues.setKeep("q", 60_000);
  const { messageId } = await lockd.enqueue("q", "x");
  const message = await lockd.dequeue("q", { owner: "w" });
  await message?.ack({ result: null });
  expect(await lockd.queues.wait("q", messageId)).toBeNull();
});

test("null is no member of a request", async () => {
  const lockd = await open();
  expect(await lockd.txn.list(nulls("inDoubt limit cursor state"))).toBeDefined();
  const held = await lockd.acquire("k");
  const participants = [nulls("backendHash", { namespace: "default", key: "k" })];
  await held.attachments.attach(nulls("contentType maxBytes", { name: "empty", body: "" }));
  await lockd.txn.commit(nulls("expiresAt tcTerm clusterId", { txnId: held.txnId, participants }));
  expect(await lockd.publicAttachments("k").list()).toMatchObject([{ name: "empty", size: 0 }]);
  await lockd.tc.islands(nulls("signal timeoutMs correlationId"));
  await lockd.queues.redrive("q", nulls("messageId", { all: true }));
  const neither = lockd.queues.purge("q", nulls("messageId all"));
  await expect(neither).rejects.toMatchObject({ code: "missing_fields" });
});

test("an option that is needed is still missed, by its name", async () => {
  const lockd = await open();
  await expect(lockd.dequeue("q", nulls("owner"))).rejects.toMatchObject({ code: "missing_owner" });
  const added = lockd.schedules.add("n", nulls("cron", { queue: "q" }));
  await expect(added).rejects.toMatchObject({ code: "invalid_schedule" });
});

test("a key that is null is refused, not generated", async () => {
  const request = nulls("key", { owner: "me", ttlMs: 1_000 });
  await expect((await open()).acquire(request)).rejects.toThrow("the key is missing or empty");
});

test("an instance with private fields is used as it is", async () => {
  class Consumer {
    readonly #queue = "q";
    readonly name = null;
    readonly handler = () => {};
    get queue(): string {
      return this.#queue;
    }
  }
  await startConsumers(await open(), [new Consumer() as never]).stop();
});
