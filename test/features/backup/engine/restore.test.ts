/** How a restored store behaves for its users. */
import { describe, expect, test } from "vitest";
import type { LeaseAddress } from "../../../../src/api/lockd.ts";
import type { Engine } from "../../../../src/engine/engine.ts";
import { decodeTxn, encodeTxn } from "../../../../src/engine/transactions/txn-codec.ts";
import { txnName } from "../../../../src/engine/transactions/txn-record.ts";
import { testEngine } from "../../../support/test-engine.ts";
import { backupOf, bytesOf, restored } from "./restored-store.ts";

const txnId = "000000000000000000v0";
const owner = "w";
const hourMs = 3_600_000;
const noWait = { waitSeconds: -1 } as const;

async function write(engine: Engine, key: string, text: string): Promise<LeaseAddress> {
  const lease = await engine.acquire({ key, owner });
  await engine.update({ ...lease, release: "commit" }, Buffer.from(text));
  return lease;
}

async function read(engine: Engine, key: string): Promise<string | undefined> {
  const { exists, body } = await engine.get({ key, public: true });
  return exists ? (await bytesOf(body)).toString() : undefined;
}

describe("keys", () => {
  test("states, versions, attributes and attachments are as they were", async () => {
    const { engine } = testEngine();
    await write(engine, "small", '{"n":1}');
    await write(engine, "small", '{"n":2}');
    const large = JSON.stringify({ text: "x".repeat(300_000) });
    await write(engine, "large", large);
    const lease = await engine.acquire({ key: "small", owner });
    const file = Buffer.alloc(200_000, "file");
    await engine.attachments.attach({ ...lease, name: "a.bin", contentType: "a/b" }, file);
    await engine.updateMetadata({ ...lease, queryHidden: true });
    await engine.release(lease);
    const { engine: again, result } = await restored(await backupOf(engine));
    expect(result).toMatchObject({ keys: 2, bodies: 2, damaged: [] });
    expect(await read(again, "small")).toBe('{"n":2}');
    expect(await read(again, "large")).toBe(large);
    const before = await engine.describe({ key: "small" });
    expect(await again.describe({ key: "small" })).toEqual(before);
    const { attachment, body } = await again.attachments.retrieve({
      key: "small",
      name: "a.bin",
      public: true,
    });
    expect(attachment).toMatchObject({ size: 200_000, contentType: "a/b" });
    expect((await bytesOf(body)).equals(file)).toBe(true);
  });

  test("leases are ended and staged changes discarded", async () => {
    const { engine } = testEngine();
    await write(engine, "k", '{"n":1}');
    const lease = await engine.acquire({ key: "k", owner, ttlSeconds: 1_000 });
    await engine.update(lease, Buffer.from('{"n":2}'));
    const { engine: again } = await restored(await backupOf(engine));
    expect(await again.status({ key: "k" })).toMatchObject({ held: false, staged: false });
    expect(await read(again, "k")).toBe('{"n":1}');
    const late = again.update(lease, Buffer.from('{"n":3}'));
    await expect(late).rejects.toMatchObject({ code: "lease_required" });
  });

  test("tokens continue far above the backup's, also for keys that it lacks", async () => {
    const { engine } = testEngine();
    await write(engine, "k", "1");
    const first = await restored(await backupOf(engine));
    const known = await first.engine.acquire({ key: "k", owner });
    expect(known.fencingToken).toBe(1_000_002);
    expect((await first.engine.acquire({ key: "new", owner })).fencingToken).toBe(1_000_002);
    const second = await restored(await backupOf(first.engine));
    expect((await second.engine.acquire({ key: "k", owner })).fencingToken).toBe(2_000_003);
    expect((await second.engine.acquire({ key: "other", owner })).fencingToken).toBe(2_000_003);
  });

  test("the older the backup, the more tokens may have been handed out since", async () => {
    const { engine } = testEngine();
    await write(engine, "k", "1");
    const { engine: again } = await restored(await backupOf(engine), 24 * hourMs);
    // No store grants a key more than ten thousand times a second.
    expect((await again.acquire({ key: "k", owner })).fencingToken).toBe(865_000_002);
  });

  test("a create-only acquire finds the keys that were there, and no others", async () => {
    const { engine } = testEngine();
    await write(engine, "k", "1");
    const { engine: again } = await restored(await backupOf(engine));
    const request = { owner, ifNotExists: true };
    const taken = again.acquire({ ...request, key: "k" });
    await expect(taken).rejects.toMatchObject({ code: "already_exists" });
    expect((await again.acquire({ ...request, key: "new" })).fencingToken).toBeGreaterThan(1e6);
  });
});

describe("messages", () => {
  test("TTLs and short dedupe windows keep their remaining time", async () => {
    const { engine, clock } = testEngine();
    const { queues } = engine;
    await queues.enqueue({ queue: "short", ttlSeconds: 100 }, Buffer.from("short"));
    const once = { queue: "once", dedupeKey: "d", dedupeWindowSeconds: 100 };
    const { messageId } = await queues.enqueue(once, Buffer.from("1"));
    await clock.advance(60_000);
    const again = await restored(await backupOf(engine), 5 * hourMs);
    const after = again.engine.queues;
    const seen = await after.enqueue(once, Buffer.from("2"));
    expect(seen).toMatchObject({ duplicate: true, messageId });
    await again.clock.advance(39_000);
    expect((await after.stats({ queue: "short" })).available).toBe(true);
    await again.clock.advance(2_000);
    expect((await after.stats({ queue: "short" })).available).toBe(false);
    expect((await after.enqueue(once, Buffer.from("3"))).duplicate).toBe(false);
  });

  test("a message in flight is available at once, with higher tokens", async () => {
    const { engine } = testEngine();
    await engine.queues.enqueue({ queue: "q" }, Buffer.from("x".repeat(100_000)));
    const ask = { queue: "q", owner, ...noWait, visibilityTimeoutSeconds: 1_000 };
    const [held] = await engine.queues.dequeue({ ...ask, withState: true });
    const { engine: again } = await restored(await backupOf(engine));
    const [taken] = await again.queues.dequeue({ ...ask, withState: true });
    expect(taken).toMatchObject({ messageId: held?.messageId, attempts: 2 });
    expect(taken?.fencingToken).toBe(1_000_002);
    expect(taken?.state?.fencingToken).toBe(1_000_002);
    if (taken !== undefined) expect((await bytesOf(taken.payload)).length).toBe(100_000);
    if (held === undefined) throw new Error("no delivery");
    await expect(again.queues.ack(held)).rejects.toMatchObject({
      code: "queue_message_lease_mismatch",
    });
  });

  test("groups keep their order, and dead letters stay dead", async () => {
    const { engine } = testEngine();
    for (const text of ["1", "2", "3"]) {
      await engine.queues.enqueue({ queue: "g", group: "a" }, Buffer.from(text));
    }
    await engine.queues.enqueue({ queue: "d", maxAttempts: 1 }, Buffer.from("bad"));
    const [bad] = await engine.queues.dequeue({ queue: "d", owner, ...noWait });
    if (bad !== undefined) await engine.queues.nack({ ...bad, intent: "failure" });
    await engine.queues.dequeue({ queue: "d", owner, ...noWait }).catch(() => undefined);
    const { engine: again, result } = await restored(await backupOf(engine));
    expect(result).toMatchObject({ messages: 3, deadLetters: 1 });
    const texts: string[] = [];
    for (let count = 0; count < 3; count += 1) {
      const [next] = await again.queues.dequeue({ queue: "g", owner, ...noWait });
      if (next === undefined) break;
      texts.push((await bytesOf(next.payload)).toString());
      await again.queues.ack(next);
    }
    expect(texts).toEqual(["1", "2", "3"]);
  });
});

describe("transactions", () => {
  /** Two keys, a message that was taken and one that was sent, under one transaction. */
  async function open() {
    const made = testEngine();
    const { engine } = made;
    await engine.queues.enqueue({ queue: "in" }, Buffer.from("in"));
    for (const key of ["a", "b"]) {
      const lease = await engine.acquire({ key, owner, txnId, ttlSeconds: 500 });
      await engine.update(lease, Buffer.from(`{"of":"${key}"}`));
    }
    await engine.queues.dequeue({ queue: "in", owner, txnId, ...noWait });
    await engine.queues.enqueue({ queue: "out", txnId }, Buffer.from("out"));
    return made;
  }

  const take = (engine: Engine, queue: string) =>
    engine.queues.dequeue({ queue, owner, ...noWait }).then(
      ([delivery]) => delivery?.payload.toString(),
      () => undefined,
    );

  test("an undecided one is rolled back as a whole, for good", async () => {
    const { engine } = await open();
    const { engine: again } = await restored(await backupOf(engine), hourMs);
    expect([await read(again, "a"), await read(again, "b")]).toEqual([undefined, undefined]);
    expect([await take(again, "in"), await take(again, "out")]).toEqual(["in", undefined]);
    const late = await again.transactions.decide({ txnId, state: "commit" });
    expect(late.state).toBe("rollback");
  });

  test("a commit that was decided but not yet applied is applied", async () => {
    const { engine, store } = await open();
    const stored = store.objects.get(txnName(txnId));
    if (stored === undefined) throw new Error("no record");
    const record = decodeTxn(txnName(txnId), stored.bytes);
    const decidedAtMs = record.createdAtMs;
    const bytes = encodeTxn({ ...record, state: "commit", decidedAtMs }, "w");
    store.objects.set(txnName(txnId), { ...stored, bytes });
    const { engine: again } = await restored(await backupOf(engine), hourMs);
    await again.transactions.recovery.started;
    expect([await read(again, "a"), await read(again, "b")]).toEqual(['{"of":"a"}', '{"of":"b"}']);
    expect([await take(again, "in"), await take(again, "out")]).toEqual([undefined, "out"]);
    expect((await again.transactions.explain({ txnId })).state).toBe("commit");
  });
});

describe("namespaces", () => {
  test("a backup has only those that were asked for", async () => {
    const { engine } = testEngine();
    for (const namespace of ["a", "ab", "b"]) {
      const lease = await engine.acquire({ namespace, key: "k", owner });
      await engine.release(lease);
      await engine.queues.enqueue({ namespace, queue: "q" }, Buffer.from("x"));
      await engine.queries.setNamespaceConfig({ namespace, query: { preferredEngine: "scan" } });
    }
    const { engine: again, result, store } = await restored(await backupOf(engine, ["A", "b"]));
    expect(result).toMatchObject({ keys: 2, messages: 2 });
    expect(await again.namespaces()).toEqual(["a", "b"]);
    expect([...store.objects.keys()].filter((name) => name.startsWith("n/"))).toEqual([
      "n/a",
      "n/b",
    ]);
  });

  test("one whose name is a prefix of another's is saved once", async () => {
    const { engine } = testEngine();
    for (const namespace of ["a", "ab"]) {
      const lease = await engine.acquire({ namespace, key: "k", owner });
      await engine.update({ ...lease, release: "commit" }, Buffer.from("1"));
    }
    const { result } = await restored(await backupOf(engine, ["a", "ab"]));
    expect(result.keys).toBe(2);
  });

  test("an empty one is an error, not an empty backup", async () => {
    const { engine } = testEngine();
    await engine.acquire({ namespace: "orders", key: "k", owner });
    const made = engine.backups.save({ namespaces: ["order"] });
    await expect(made).rejects.toMatchObject({ code: "not_found" });
  });
});
