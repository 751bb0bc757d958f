/** A call that arrives after its lease has expired does not revive it, or touch the next one. */
import { describe, expect, test } from "vitest";
import type { AcquireResult } from "../../src/api/lockd.ts";
import type { Delivery } from "../../src/api/queues.ts";
import type { Engine } from "../../src/engine/engine.ts";
import { json } from "../conformance/lockd-suite.ts";
import { settled } from "../support/manual-clock.ts";
import { ScriptedStore } from "../support/scripted-store.ts";
import { countingRandom, testEngine } from "../support/test-engine.ts";
import { hold, idempotencyKey, storedOwner, waitFor } from "./waiting-steps.ts";

type LateCall<Lease> = (engine: Engine, lease: Lease) => Promise<unknown>;

const keyCalls: Record<string, LateCall<AcquireResult>> = {
  renewal: (engine, lease) => engine.keepAlive({ ...lease, ttlSeconds: 600 }),
  release: (engine, lease) => engine.release(lease),
  rollback: (engine, lease) => engine.release({ ...lease, rollback: true }),
  update: (engine, lease) => engine.update({ ...lease, release: "commit" }, json({ by: "late" })),
  removal: (engine, lease) => engine.remove(lease),
  upload: (engine, lease) =>
    engine.attachments.attach({ ...lease, name: "a" }, json({ by: "late" })),
  "change of metadata": (engine, lease) => engine.updateMetadata({ ...lease, queryHidden: true }),
  replace: (engine, { key, leaseId }) =>
    engine.replace({ key, leaseId, id: leaseId, ifVersion: 0, state: "1" }),
};

describe.each(Object.entries(keyCalls))("a late %s", (name, call) => {
  async function expired() {
    const made = testEngine();
    const lease = await hold(made.engine, { ttlSeconds: 3 });
    await made.engine.update(lease, json({ by: "first" }));
    await made.clock.advance(4_000);
    return { ...made, lease };
  }

  // A replace needs no lease on a free key.
  if (name !== "replace") {
    test("commits nothing, and leaves the key free", async () => {
      const { engine, lease } = await expired();
      await call(engine, lease).catch(() => {});
      expect(await engine.status({ key: "k" })).toMatchObject({ held: false, version: 0 });
    });
  }

  test("changes nothing of the next holder, even with its token and transaction", async () => {
    const { engine, store, lease } = await expired();
    const next = await hold(engine, { owner: "next" });
    if (name !== "replace") await engine.update(next, json({ by: "next" }));
    const before = new Map(store.objects);
    await call(engine, { ...next, leaseId: lease.leaseId }).catch(() => {});
    expect(store.objects).toEqual(before);
  });
});

test("an acquire that is repeated late gets a lease that runs", async () => {
  const { engine, clock } = testEngine();
  const request = { idempotencyKey, ttlSeconds: 3 };
  const { leaseId } = await hold(engine, request);
  await clock.advance(4_000);
  const repeated = await hold(engine, request);
  expect(repeated.leaseId).not.toBe(leaseId);
  expect(await engine.status({ key: "k" })).toMatchObject({ held: true });
});

test("a slow grant whose caller has gone does not end the next holder's lease", async () => {
  const shared = { store: new ScriptedStore({ exclusive: false }), random: countingRandom() };
  const { engine, clock, store } = testEngine(shared);
  const response = Promise.withResolvers<void>();
  const first = await hold(engine);
  const slow = await waitFor(engine, "slow", { ttlSeconds: 3 });
  store.scripts.push({ kind: "respond-late", until: response.promise, isLost: false });
  // The write of this release also grants the waiter's lease.
  const releasing = engine.release(first);
  await settled();
  await slow.abort();
  expect(storedOwner(store)).toBe("slow");
  await clock.advance(4_000);
  await hold(testEngine({ ...shared, clock }).engine, { owner: "next" });
  response.resolve();
  await releasing;
  await settled();
  expect(storedOwner(store)).toBe("next");
});

test("an acquire that is abandoned late leaves the next holder its lease", async () => {
  const { engine, clock, store } = testEngine();
  const request = { key: "k", owner: "first", idempotencyKey, ttlSeconds: 3 };
  await engine.acquire(request);
  await clock.advance(4_000);
  await hold(engine, { owner: "next", idempotencyKey });
  await engine.abandon(request);
  expect(storedOwner(store)).toBe("next");
});

const messageCalls: Record<string, LateCall<Delivery>> = {
  ack: ({ queues }, delivery) => queues.ack(delivery),
  nack: ({ queues }, delivery) => queues.nack(delivery),
  extension: ({ queues }, delivery) => queues.extend({ ...delivery, extendBySeconds: 600 }),
  return: ({ queues }, delivery) => queues.giveBack(delivery),
};

async function take({ queues }: Engine, txnId?: string): Promise<Delivery> {
  const request = { queue: "q", owner: "w", waitSeconds: -1, visibilityTimeoutSeconds: 3, txnId };
  const [delivery] = await queues.dequeue(request);
  return delivery ?? expect.unreachable();
}

describe.each(Object.entries(messageCalls))("a late %s of a message", (_name, call) => {
  async function expired(txnId?: string) {
    const made = testEngine();
    await made.engine.queues.enqueue({ queue: "q" }, json({ by: "job" }));
    const delivery = await take(made.engine, txnId);
    await made.clock.advance(4_000);
    return { ...made, delivery };
  }

  test("changes nothing of its next delivery", async () => {
    const { engine, store, delivery } = await expired();
    const next = await take(engine);
    const before = new Map(store.objects);
    await call(engine, { ...next, leaseId: delivery.leaseId }).catch(() => {});
    expect(store.objects).toEqual(before);
  });

  test("leaves it to the outcome of its transaction", async () => {
    const { engine, store, delivery } = await expired("d0000000000000000000");
    const before = new Map(store.objects);
    await call(engine, delivery).catch(() => {});
    expect(store.objects).toEqual(before);
  });
});
