/** The rules for transactions that a database decides. */
import { describe, expect, test } from "vitest";
import type { Engine } from "../../../src/engine/engine.ts";
import { batchStepsMax } from "../../../src/ports/store.ts";
import { backupOf, restored } from "../../features/backup/engine/restored-store.ts";
import { callWith } from "../../support/callers.ts";
import { meterTotal } from "../../support/recording-meter.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { testEngine } from "../../support/test-engine.ts";
import {
  available,
  begin,
  body,
  both,
  decider,
  hold,
  named,
  outcomes,
  prepare,
  refusal,
  send,
  take,
  txnId,
} from "./prepared-steps.ts";

const dayMs = 24 * 3_600_000;
const sweep = (engine: Engine) => engine.sweep({ opsMax: 1_000, signal: undefined });

/** Two processes that write one store. */
function twoWriters() {
  const one = testEngine({ store: new ScriptedStore({ exclusive: false }) });
  return { ...one, other: testEngine({ store: one.store, clock: one.clock }).engine };
}

describe("a prepare", () => {
  test("is one write, under a letter of its own, and may be repeated", async () => {
    const { engine, store } = testEngine();
    await begin(engine);
    const before = store.applies;
    store.scripts.push({ kind: "lose-response" });
    for (const keys of [["unchanged"], ["unchanged"], []]) {
      expect(await send(engine, "pending", named(...keys))).toBe("pending");
    }
    expect(store.applies - before).toBe(1);
    expect(store.objects.get(`t/${txnId}`)?.bytes[1]).toBe("P".charCodeAt(0));
  });

  test.each(["", "a b", "ä", "x".repeat(129)])("refuses the decider %j", async (decider) => {
    const { engine } = testEngine();
    expect(await send(engine, "pending", { decider })).toBe("invalid_body");
    expect(await refusal(engine.transactions.list({ decider }))).toBe("invalid_body");
  });

  test("needs no participant if something is staged", async () => {
    const { engine, clock } = testEngine();
    await engine.queues.enqueue({ queue: "mails", txnId }, body);
    expect(await send(engine, "pending")).toBe("pending");
    await clock.advance(dayMs);
    expect(await send(engine, "commit")).toBe("commit");
    expect(await take(engine, { queue: "mails" })).toMatchObject({ attempts: 1 });
  });

  test("keeps a key whose lease named no transaction", async () => {
    const { engine, clock } = testEngine();
    const lease = await hold(engine, "k", {});
    await engine.update(lease, body);
    const own = { txnId: lease.txnId };
    expect(await send(engine, "pending", { ...own, ...named("k") })).toBe("pending");
    expect(await refusal(engine.release(lease))).toBe("txn_prepared");
    await clock.advance(dayMs);
    expect(await refusal(hold(engine, "k", {}))).toBe("waiting");
  });

  test("refuses a delivery that named no transaction", async () => {
    const { engine } = testEngine();
    await engine.queues.enqueue({ queue: "orders" }, body);
    const { txnId, messageId } = await take(engine);
    await hold(engine, "k", { txnId });
    const request = { txnId, ...named("k", `q/orders/msg/${messageId}`) };
    expect(await send(engine, "pending", request)).toBe("txn_conflict");
  });

  test.each(["released", "expired", "taken", "redelivered"])(
    "writes nothing if a participant was %s",
    async (loss) => {
      const { engine, clock, store } = testEngine();
      const { changed, unchanged } = await begin(engine);
      await engine.keepAlive({ ...changed, ttlSeconds: 600 });
      if (loss === "released") await engine.release(unchanged);
      if (loss === "redelivered") await engine.keepAlive({ ...unchanged, ttlSeconds: 600 });
      if (loss !== "released") await clock.advance(20_000);
      if (loss === "taken") await hold(engine, "unchanged", {});
      if (loss === "redelivered") await take(engine);
      const before = store.applies;
      expect(await send(engine, "pending", named("unchanged"))).toBe("txn_conflict");
      expect(store.applies).toBe(before);
    },
  );

  test("after the deadline rolls the transaction back", async () => {
    const { engine, clock } = testEngine();
    await begin(engine);
    await clock.advance(20_000);
    expect(await send(engine, "pending", named("unchanged"))).toBe("rollback");
    expect(await engine.transactions.explain({ txnId })).toMatchObject({ record: "finished" });
    expect(await available(engine)).toEqual(outcomes.rollback);
  });

  test("takes as many unchanged keys as fit into one write", async () => {
    const { engine, clock } = testEngine();
    await engine.queues.enqueue({ queue: "orders" }, body);
    await take(engine, { txnId });
    const keys = Array.from({ length: batchStepsMax }, (_, at) => `k${at}`);
    await Promise.all(keys.map((key) => hold(engine, key)));
    expect(await send(engine, "pending", named(...keys))).toBe("invalid_body");
    expect(await send(engine, "pending", named(...keys.slice(1)))).toBe("pending");
    // There was no room to pin the delivery, which stays held all the same.
    await clock.advance(20_000);
    expect(await refusal(take(engine))).toBe("waiting");
  });

  test.each(["key", "message"])("loses to a process that takes an expired %s", async (what) => {
    const { engine, other, store, clock } = twoWriters();
    const { changed } = await begin(engine);
    await engine.keepAlive({ ...changed, ttlSeconds: 600 });
    const rival = async (): Promise<void> => {
      await clock.advance(20_000);
      await (what === "key" ? hold(other, "unchanged", {}) : take(other));
    };
    store.scripts.push({ kind: "after", rival });
    const keys = what === "key" ? ["unchanged"] : [];
    expect(await send(engine, "pending", named(...keys))).toBe("txn_conflict");
  });

  test("wins against a process that is about to take its expired message", async () => {
    const { engine, other, store, clock } = twoWriters();
    const { changed } = await begin(engine);
    await engine.keepAlive({ ...changed, ttlSeconds: 600 });
    await clock.advance(20_000);
    let state = "";
    const rival = async (): Promise<void> => {
      state = await send(engine, "pending");
    };
    store.scripts.push({ kind: "after", rival });
    expect([await refusal(take(other)), state]).toEqual(["waiting", "pending"]);
  });
});

describe("a prepared transaction", () => {
  test("refuses whatever decides, joins or stages, and can be renewed", async () => {
    const { engine, store } = testEngine();
    const unnamed = await hold(engine, "unnamed");
    const { changed, unchanged, delivery } = await prepare(engine);
    await engine.queues.enqueue({ queue: "others" }, body);
    const { queues, transactions, attachments } = engine;
    const state = { ...delivery.state, key: `q/orders/state/${delivery.messageId}` };
    const calls = [
      ...["pending", ...both].flatMap((state) => [
        () => transactions.decide({ txnId, state }),
        () => transactions.decide({ txnId, state, decider: "another" }),
      ]),
      () => transactions.decide({ txnId, state: "pending", decider, ...named("unnamed") }),
      () => transactions.apply("commit", { txnId }),
      () => transactions.apply("rollback", { txnId, ...named("changed") }),
      () => transactions.resolve({ txnId, state: "rollback" }),
      () => hold(engine, "new"),
      ...[changed, unchanged, unnamed, state].map((lease) => () => engine.update(lease, body)),
      () => engine.update({ ...changed, release: "commit" }, body),
      () => engine.remove(changed),
      () => attachments.attach({ ...unchanged, name: "a" }, body),
      () => engine.release(changed),
      () => engine.release(unchanged),
      () => engine.release({ ...unnamed, rollback: true }),
      () => queues.enqueue({ queue: "mails", txnId }, body),
      () => queues.enqueue({ queue: "mails", txnId, dedupeKey: "m" }, body),
      () => take(engine, { queue: "others", txnId }),
      () => queues.ack(delivery),
      () => queues.nack(delivery),
    ];
    const before = store.applies;
    const codes = [];
    for (const call of calls) codes.push(await refusal(call()));
    expect(codes).toEqual(calls.map(() => "txn_prepared"));
    expect(store.applies).toBe(before);
    // The refused dequeue has not set its message aside.
    await take(engine, { queue: "others" });
    await engine.keepAlive({ ...unchanged, ttlSeconds: 600 });
    await queues.extend({ ...delivery, extendBySeconds: 600 });
    expect(await send(engine, "commit")).toBe("commit");
  });

  test.each(both)("outlasts its leases, sweeps and restarts until the %s", async (state) => {
    const { engine: first, store, clock } = testEngine();
    const { changed } = await prepare(first);
    await first.queues.enqueue({ queue: "orders", group: "g" }, body);
    const { engine } = testEngine({ store, clock });
    for (let days = 0; days < 3; days += 1) {
      await clock.advance(dayMs + 1_000);
      await sweep(engine);
      expect(await engine.transactions.replay({ txnId })).toEqual({ txnId, state: "pending" });
      expect(await refusal(engine.release(changed))).toBe("lease_expired");
      expect(await available(engine)).toEqual(outcomes.pending);
    }
    expect([await send(engine, state), await send(engine, state)]).toEqual([state, state]);
    await clock.advance(1_000);
    // After a commit, the next order of the group comes.
    expect(await available(engine)).toEqual({ ...outcomes[state], order: true });
    expect(await engine.describe({ key: "unchanged" })).toMatchObject({ version: 0 });
  });

  test.each([{ ttlSeconds: 25 }, { maxDeliveries: 1 }])(
    "keeps a message that is used up: %j",
    async (limit) => {
      const { engine, clock } = testEngine();
      await engine.queues.enqueue({ queue: "orders", ...limit }, body);
      await take(engine, { txnId });
      await send(engine, "pending");
      await clock.advance(dayMs);
      await sweep(engine);
      expect(await refusal(take(engine))).toBe("waiting");
      const { participants } = await engine.transactions.explain({ txnId });
      expect(participants).toMatchObject([{ now: "leased" }]);
    },
  );

  test("keeps its delivery from a server that cannot find its record", async () => {
    const { engine: first, store, clock } = testEngine();
    const { delivery } = await prepare(first);
    await first.queues.extend({ ...delivery, extendBySeconds: 1 });
    store.objects.delete(`t/${txnId}`);
    await clock.advance(dayMs);
    const { engine } = testEngine({ store, clock });
    expect(await refusal(take(engine))).toBe("waiting");
    const { queues } = await engine.queues.list({});
    expect(queues).toMatchObject([{ queue: "orders", inFlight: 1 }]);
  });

  test("returns its message at a rollback, even if somebody holds its state", async () => {
    const { engine, clock } = testEngine();
    const { delivery } = await prepare(engine);
    await clock.advance(20_000);
    await hold(engine, `q/orders/state/${delivery.messageId}`, {});
    expect(await send(engine, "rollback")).toBe("rollback");
    expect(await available(engine)).toEqual(outcomes.rollback);
  });

  test("hands its key to a waiter at the report", async () => {
    const { engine, clock } = testEngine();
    await prepare(engine);
    const waiter = hold(engine, "unchanged", { blockSeconds: 0 });
    await clock.advance(60_000);
    expect(await engine.status({ key: "unchanged" })).toMatchObject({ waiters: 1 });
    await send(engine, "commit");
    expect(await waiter).toMatchObject({ fencingToken: 2 });
  });

  test("commits even if a delivery was given back unread", async () => {
    const { engine } = testEngine();
    const { delivery } = await prepare(engine);
    await engine.queues.giveBack(delivery);
    expect(await send(engine, "commit")).toBe("commit");
    expect(await available(engine)).toEqual({ ...outcomes.commit, order: true });
  });

  test("may be too large for one write, and is finished after a crash", async () => {
    const { engine, store, clock } = testEngine();
    const keys = Array.from({ length: batchStepsMax + 10 }, (_, at) => `k${at}`);
    for (const key of keys) await engine.update(await hold(engine, key), body);
    await prepare(engine);
    await clock.advance(dayMs);
    // The outcome is recorded, and the next write never ends.
    store.scripts.push({ kind: "work" }, { kind: "wait", until: new Promise(() => {}) });
    void send(engine, "commit");
    await clock.advance(1);
    expect(store.scripts).toEqual([]);
    const next = testEngine({ store, clock }).engine;
    await next.transactions.recovery.started;
    expect(await available(next)).toEqual(outcomes.commit);
    for (const key of keys) expect(await next.describe({ key })).toMatchObject({ version: 1 });
  });

  test("is rolled back by a restore", async () => {
    const { engine: source } = testEngine();
    await prepare(source);
    const { engine } = await restored(await backupOf(source));
    expect(await send(engine, "commit")).toBe("rollback");
    expect(await available(engine)).toEqual(outcomes.rollback);
  });

  test.each(both)("can be forced to %s", async (state) => {
    const { engine } = testEngine();
    await prepare(engine);
    const forced = await engine.transactions.resolve({ txnId, state, force: true });
    expect(forced).toEqual({ txnId, state, heuristic: true });
    expect(meterTotal(engine, "txn.heuristic")).toBe(1);
    expect(await available(engine)).toEqual(outcomes[state]);
  });

  test("is listed by its decider for those who may decide it, and for nobody else", async () => {
    const { engine, store } = testEngine();
    await prepare(engine);
    await engine.queues.enqueue({ queue: "q", txnId: "000000000000000000vg" }, body);
    await store.apply([{ kind: "put", name: "t/damaged", bytes: body, when: { kind: "any" } }]);
    const list = (rights: Parameters<typeof callWith>[0]) =>
      engine.transactions.list({ decider }, callWith(rights));
    expect(await list({ default: "rw" })).toMatchObject({ transactions: [{ txnId }], damaged: [] });
    for (const rights of [{ default: "r" }, { other: "rw" }] as const) {
      expect(await list(rights)).toMatchObject({ transactions: [], damaged: [] });
      const report = { txnId, state: "commit", decider };
      const refused = await refusal(engine.transactions.decide(report, callWith(rights)));
      expect(refused).toBe("namespace_forbidden");
    }
  });
});

test("a commit that was never prepared here does not confirm a database's commit", async () => {
  const { engine } = testEngine();
  // A server of 0.2.0 ignores the decider of a report, and so records this.
  await engine.transactions.decide({ txnId, state: "commit" });
  expect(await send(engine, "commit")).toBe("txn_not_found");
  expect(await send(engine, "rollback")).toBe("commit");
});
