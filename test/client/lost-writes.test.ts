/** A commit fails as a whole if its store has lost confirmed writes, and only then. */

import { describe, expect, onTestFinished, test, vi } from "vitest";
import type { Lockd } from "../../src/api/lockd.ts";
import { clientOver } from "../../src/client/client.ts";
import type { LeaseSession } from "../../src/client/leases/lease-types.ts";
import type { QueueMessage } from "../../src/client/queue/queue-types.ts";
import { HttpLockd } from "../../src/client/transports/http/http-lockd.ts";
import type { Transaction } from "../../src/client/types.ts";
import { recordName } from "../../src/engine/keys/key-record.ts";
import { decodeRecord, encodeRecord } from "../../src/engine/keys/record-codec.ts";
import { json } from "../conformance/lockd-suite.ts";
import { ManualClock } from "../support/manual-clock.ts";
import { startRealServer } from "../support/real-server.ts";
import { ScriptedStore } from "../support/scripted-store.ts";
import { countingRandom, testEngine } from "../support/test-engine.ts";
import { advancing, lostResponse } from "./leases/session-fixture.ts";

function fixture() {
  const ports = { clock: new ManualClock(), random: countingRandom(), store: new ScriptedStore() };
  const { clock, store } = ports;
  let { engine } = testEngine(ports);
  const lockd = new Proxy({} as Lockd, {
    get(_target, name) {
      const value = Reflect.get(engine, name);
      return typeof value === "function" ? value.bind(engine) : value;
    },
  });
  const client = clientOver(() => lockd, { clock });
  const restart = (): void => {
    engine = testEngine(ports).engine;
  };
  /** The store loses what `work` writes. */
  async function losing<T>(work: () => Promise<T>): Promise<T> {
    const replica = new Map(store.objects);
    const result = await work();
    store.objects.clear();
    for (const [name, object] of replica) store.objects.set(name, object);
    restart();
    return result;
  }
  /** Releases, and loses the first response after `meanwhile`. */
  function releaseTwice(lease: LeaseSession, meanwhile?: () => Promise<unknown>): Promise<void> {
    const release = engine.release.bind(engine);
    vi.spyOn(engine, "release").mockImplementationOnce(async (request) => {
      await release(request).catch(() => {});
      await meanwhile?.();
      throw lostResponse();
    });
    return advancing(clock, lease.release());
  }
  const write = (n: number) => client.withLease("k", (lease) => lease.save({ n }));
  return { client, lockd, clock, store, restart, losing, releaseTwice, write };
}

const lost = { name: "LeaseLostError", staged: true, outcomeUnknown: false };
const rolledBack = { code: "txn_conflict", outcomeUnknown: false };
const txnId = "d0000000000000000000";

const attach = (lease: LeaseSession, name = "new") => lease.attachments.attach({ name, body: "x" });

const changes: Record<string, (lease: LeaseSession) => Promise<unknown>> = {
  save: (lease) => lease.save({ n: 2 }),
  mutation: (lease) => lease.mutate("/n++"),
  removal: (lease) => lease.remove(),
  metadata: (lease) => lease.updateMetadata({ queryHidden: true }),
  upload: (lease) => attach(lease),
  deletion: (lease) => lease.attachments.delete({ name: "old" }),
  clearing: (lease) => lease.attachments.deleteAll(),
};

describe.each(Object.entries(changes))("a release after a %s", (_name, change) => {
  async function withKey() {
    const made = fixture();
    await made.client.withLease("k", (lease) =>
      lease.save({ n: 0 }).then(() => attach(lease, "old")),
    );
    return made;
  }

  test.each([undefined, txnId])("rolls the rest back if that is lost, in %s", async (txnId) => {
    const { client, lockd, losing, releaseTwice } = await withKey();
    const lease = await client.acquire("k", { txnId });
    await lease.save({ n: 1 });
    await losing(() => change(lease));
    await expect(releaseTwice(lease)).rejects.toMatchObject(lost);
    expect(await lockd.status({ key: "k" })).toMatchObject({ version: 1, held: false });
  });

  test.each([0, 1, 2])("fails if its lease is lost, after %i other commits", async (commits) => {
    const { client, losing, write } = await withKey();
    const lease = await losing(async () => {
      const held = await client.acquire("k");
      await change(held);
      return held;
    });
    for (let count = 0; count < commits; count += 1) await write(2);
    await expect(lease.release()).rejects.toMatchObject({ name: "LeaseLostError" });
  });

  test.each([0, 1, 2])("can be repeated after %i other commits", async (commits) => {
    const { client, releaseTwice, write } = await withKey();
    const lease = await client.acquire("k");
    await change(lease);
    const others = async (): Promise<void> => {
      for (let count = 0; count < commits; count += 1) await write(7);
    };
    await expect(releaseTwice(lease, others)).resolves.toBeUndefined();
  });

  test("succeeds if another key has committed its transaction", async () => {
    const { client, write } = await withKey();
    const lease = await client.acquire("k", { txnId });
    await change(lease);
    await client.withLease("other", (other) => other.save({}), { txnId });
    await write(7);
    await expect(lease.release()).resolves.toBeUndefined();
  });
});

test("a repeated release does not take another holder's equal state for its own", async () => {
  const { client, losing, releaseTwice, write } = fixture();
  const lease = await losing(async () => {
    const held = await client.acquire("k");
    await held.save({ n: 1 });
    return held;
  });
  await write(1);
  await expect(releaseTwice(lease)).rejects.toMatchObject(lost);
});

test("saveAndRelease commits no state without its attachment", async () => {
  const { client, losing } = fixture();
  const saving = client.withLease("k", async (lease) => {
    await lease.save({ n: 1 });
    await losing(() => attach(lease));
    await lease.saveAndRelease({ n: 2 });
  });
  await expect(saving).rejects.toMatchObject(lost);
  expect(await client.loadOr("k", null)).toBeNull();
});

test("calls that stage nothing, and changes by others, fail no release", async () => {
  const { client, lockd } = fixture();
  await client.withLease("empty", async (lease) => {
    await lease.remove();
    await lease.attachments.deleteAll();
    await lease.save({});
    await lease.remove();
    await lease.attachments.deleteAll();
  });
  await client.withLease("k", async (lease) => {
    await lease.save({ n: 1 });
    const { key, leaseId, txnId, fencingToken } = lease;
    await lockd.update({ key, leaseId, txnId, fencingToken }, json({ n: 2 }));
  });
  expect(await client.load("k")).toEqual({ n: 2 });
});

test("staged changes that were stored without their count are committed", async () => {
  const { client, store, restart } = fixture();
  const lease = await client.acquire("k");
  await lease.save({ n: 1 });
  const name = recordName("default", "k");
  const stored = store.objects.get(name) ?? expect.unreachable();
  const { record, writeId } = decodeRecord(name, stored.bytes);
  const staged = record.staged && { ...record.staged, count: undefined };
  store.objects.set(name, { ...stored, bytes: encodeRecord({ ...record, staged }, writeId) });
  restart();
  await lease.save({ n: 2 });
  await lease.release();
  expect(await client.load("k")).toEqual({ n: 2 });
});

const parts: Record<string, (tx: Transaction) => Promise<unknown>> = {
  key: async (tx) => (await tx.acquire("to")).save({}),
  "second change": async (tx) => (await tx.acquire("from")).save({ n: 2 }),
  message: (tx) => tx.enqueue("out", {}),
  batch: (tx) => tx.enqueueMany("out", [{ payload: {} }, { payload: {} }]),
  delivery: (tx) => tx.dequeue("in"),
};

describe.each(["return", "ack"])("a transaction that commits by its %s", (ending) => {
  async function run(
    { client }: ReturnType<typeof fixture>,
    work: (tx: Transaction) => Promise<unknown>,
  ): Promise<void> {
    await client.enqueueMany("in", [{ payload: {} }, { payload: {} }]);
    const body = async (tx: Transaction): Promise<void> => {
      const job = await tx.dequeue("in");
      await (await tx.acquire("from")).save({ n: 1 });
      await work(tx);
      if (ending === "ack") await (job as QueueMessage).ack();
    };
    await client.transaction(body, { retries: 0 });
  }

  test.each(Object.entries(parts))("is rolled back without its %s", async (_name, part) => {
    const made = fixture();
    const running = run(made, async (tx) => {
      await made.losing(() => part(tx));
      // What joins by the id must not make up for the loss.
      await made.client.enqueue("out", {}, { txnId: tx.txnId });
    });
    await expect(running).rejects.toMatchObject(rolledBack);
    expect(await made.lockd.status({ key: "from" })).toMatchObject({ version: 0, held: false });
    expect((await made.lockd.queues.stats({ queue: "in" })).pendingCandidates).toBe(2);
  });

  test("does not miss duplicates, or keys that are spelled otherwise", async () => {
    const made = fixture();
    await made.client.enqueue("out", {}, { dedupeKey: "old" });
    await run(made, async (tx) => {
      for (const dedupeKey of ["old", "new", "new"]) await tx.enqueue("out", {}, { dedupeKey });
      for (const replace of [false, false, true])
        await tx.enqueue("Out", {}, { unique: "u", replace });
      for (const key of ["Ab", "default/c", "default/default/d", "Default/e", "/f"]) {
        await (await tx.acquire(key)).save({});
      }
    });
    expect(await made.client.load("from")).toEqual({ n: 1 });
  });
});

test("a transaction that is lost wholly runs again", async () => {
  const { client, clock, losing } = fixture();
  const body = async (tx: Transaction): Promise<void> => {
    const save = async () => (await tx.acquire("k")).save({ attempt: tx.attempt });
    await (tx.attempt === 1 ? losing(save) : save());
  };
  await advancing(clock, client.transaction(body, { retries: 1 }));
  expect(await client.load("k")).toEqual({ attempt: 2 });
});

test("a nack publishes no part of a message's state", async () => {
  const { client, losing } = fixture();
  await client.enqueue("in", {});
  const job = (await client.dequeueWithState("in", { owner: "w" })) ?? expect.unreachable();
  await job.state.save({ step: 1 });
  await losing(() => job.state.save({ step: 2 }));
  await expect(job.nack({ delayMs: 0 })).rejects.toMatchObject({ code: "lease_required" });
  expect(
    await (await client.dequeueWithState("in", { owner: "w" }))?.state.loadOr(null),
  ).toBeNull();
});

test.each(["never", "first"] as const)("a server checks commits: WebSocket %s", async (wire) => {
  const server = await startRealServer({});
  const lockd = new HttpLockd({ endpoints: server.url, wire });
  onTestFinished(() => lockd.close().then(() => server.stop()));
  const lease = await lockd.acquire({ key: "k", owner: "w" });
  const updating = lockd.update({ ...lease, expectedChanges: 1, release: "commit" }, json({}));
  await expect(updating).rejects.toMatchObject({ code: "lease_required" });
  expect(await lockd.release({ ...lease, expectedChanges: 1 })).toMatchObject({ lost: true });
  const expected = [{ namespace: "default", key: "k", changes: 1 }];
  await lockd.acquire({ key: "k", owner: "w", txnId });
  const prepare = { txnId, state: "pending", decider: "db", participants: expected, expected };
  expect(await lockd.transactions.decide(prepare)).toMatchObject({ state: "rollback" });
});
