/**
 * A sole writer that cannot tell whether a write created a message reloads the queue, so that its
 * consumers get every message in order.
 */
import { expect, test } from "vitest";
import type { Engine } from "../../../src/engine/engine.ts";
import { systemRandom } from "../../../src/platform/random.ts";
import {
  type ApplyResult,
  type ObjectPage,
  StoreFailure,
  type WriteBatch,
} from "../../../src/ports/store.ts";
import { identityOf } from "../../conformance/queue-fixture.ts";
import { type ManualClock, settled } from "../../support/manual-clock.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { testEngine } from "../../support/test-engine.ts";

const queue = "jobs";

/** A store that can be cut off at a write: the write takes effect, but nothing is answered. */
class CutStore extends ScriptedStore {
  isCut = false;

  cutsNext = false;

  /** The next scan reads at once, but returns only when this resolves. */
  scanEnds: Promise<void> | undefined;

  /** As `scanEnds`, for the next read of one record. */
  getEnds: Promise<void> | undefined;

  override async scan(...words: Parameters<ScriptedStore["scan"]>): Promise<ObjectPage> {
    const { scanEnds } = this;
    this.scanEnds = undefined;
    const page = await super.scan(...words);
    await scanEnds;
    return page;
  }

  override async apply(plan: WriteBatch): Promise<ApplyResult> {
    const result = await super.apply(plan);
    if (!this.cutsNext) return result;
    this.cutsNext = false;
    this.isCut = true;
    return { kind: "unknown", cause: new Error("cut off") };
  }

  override async get(name: string): ReturnType<ScriptedStore["get"]> {
    if (this.isCut) throw new StoreFailure("unavailable", "cut off");
    const { getEnds } = this;
    this.getEnds = undefined;
    const stored = await super.get(name);
    await getEnds;
    return stored;
  }

  override async getMany(names: readonly string[]): ReturnType<ScriptedStore["getMany"]> {
    if (this.isCut) throw new StoreFailure("unavailable", "cut off");
    return super.getMany(names);
  }
}

function fixture() {
  const store = new CutStore();
  const { engine, clock } = testEngine({ store });
  return { store, engine, clock };
}

/** Runs a call whose write takes effect while the store is cut off. */
async function unheard(
  { store, clock }: { store: CutStore; clock: ManualClock },
  call: () => Promise<unknown>,
): Promise<void> {
  store.cutsNext = true;
  const failed = call().catch((error: unknown) => error);
  await clock.advance(60_000);
  expect(await failed).toMatchObject({ outcomeUnknown: true });
  store.isCut = false;
}

async function take({ queues }: Engine) {
  const [delivery] = await queues.dequeue({ queue, owner: "w", waitSeconds: -1 });
  return delivery;
}

async function deadLetter(engine: Engine, group?: string): Promise<string> {
  const request = { queue, maxAttempts: 1, ...(group === undefined ? {} : { group }) };
  const { messageId } = await engine.queues.enqueue(request, Buffer.from("x"));
  const delivery = await take(engine);
  if (delivery === undefined) throw new Error("nothing there");
  await engine.queues.nack(identityOf(delivery));
  return messageId;
}

test("a message is delivered although the queue's first scan has just passed it", async () => {
  const given = fixture();
  const { engine, store } = given;
  const scanEnds = Promise.withResolvers<void>();
  store.scanEnds = scanEnds.promise;
  const taken = take(engine);
  await settled();
  expect(store.scanEnds).toBeUndefined();
  await unheard(given, () => engine.queues.enqueue({ queue }, Buffer.from("x")));
  scanEnds.resolve();
  expect(await taken).toMatchObject({ queue });
});

test("a dequeue does not wait for a scan during which no outcome is unknown", async () => {
  const given = fixture();
  const { engine, store } = given;
  let scanEnds = Promise.withResolvers<void>();
  store.scanEnds = scanEnds.promise;
  let taken: unknown;
  void take(engine).then((delivery) => {
    taken = delivery;
  });
  for (let scans = 0; scans < 2; scans += 1) {
    await settled();
    await unheard(given, () => engine.queues.enqueue({ queue }, Buffer.from("x")));
    const { resolve } = scanEnds;
    scanEnds = Promise.withResolvers<void>();
    store.scanEnds = scanEnds.promise;
    resolve();
  }
  await settled();
  expect(taken).toMatchObject({ queue });
});

test("a lease whose grant had an unknown outcome is in the overview", async () => {
  const given = fixture();
  const { engine, store } = given;
  await engine.observation.overview({});
  await unheard(given, () => engine.acquire({ key: "k", owner: "o", ttlSeconds: 600 }));
  store.isCut = true;
  expect(await engine.observation.overview({})).toMatchObject({ complete: false });
  store.isCut = false;
  expect(await engine.observation.overview({})).toMatchObject({
    leases: [{ key: "k", owner: "o" }],
    complete: true,
  });
});

test("a slow read of such a lease does not hide the lease that has replaced it", async () => {
  const given = fixture();
  const { engine, store, clock } = given;
  await engine.observation.overview({});
  await unheard(given, () => engine.acquire({ key: "k", owner: "first", ttlSeconds: 120 }));
  await clock.advance(120_000);
  const getEnds = Promise.withResolvers<void>();
  store.getEnds = getEnds.promise;
  const overview = engine.observation.overview({});
  await settled();
  expect(store.getEnds).toBeUndefined();
  await engine.acquire({ key: "k", owner: "second", ttlSeconds: 600 });
  getEnds.resolve();
  await overview;
  expect(await engine.observation.overview({})).toMatchObject({ leases: [{ owner: "second" }] });
});

test("a redriven message is delivered", async () => {
  const given = fixture();
  const messageId = await deadLetter(given.engine);
  await unheard(given, () => given.engine.queues.redrive({ queue, messageId }));
  expect(await take(given.engine)).toMatchObject({ messageId });
});

test("a message redriven in its group is delivered before later members", async () => {
  const given = fixture();
  const messageId = await deadLetter(given.engine, "g");
  await unheard(given, () => given.engine.queues.redrive({ queue, messageId }));
  const next = await given.engine.queues.enqueue({ queue, group: "g" }, Buffer.from("y"));
  const first = await take(given.engine);
  expect(first?.messageId).not.toBe(next.messageId);
  expect(Buffer.from((first?.payload as Uint8Array) ?? "").toString()).toBe("x");
});

test("a message that was sent in a transaction is delivered", async () => {
  const given = fixture();
  const { engine } = given;
  const txnId = "0000000000000000000g";
  const { messageId } = await engine.queues.enqueue({ queue, txnId }, Buffer.from("x"));
  expect(await take(engine).catch(() => undefined)).toBeUndefined();
  await unheard(given, () => engine.transactions.decide({ txnId, state: "commit" }));
  await engine.transactions.decide({ txnId, state: "commit" });
  expect(await take(engine)).toMatchObject({ messageId });
});

test("a server that stalls beyond a dedupe window does not store the message again", async () => {
  const store = new ScriptedStore({ exclusive: false });
  const { engine, clock } = testEngine({ store });
  const other = testEngine({ store, clock, random: systemRandom() }).engine;
  const request = { queue, dedupeKey: "sent twice", dedupeWindowSeconds: 120 };
  const retryElsewhere = async (): Promise<void> => {
    await other.queues.enqueue(request, Buffer.from("x"));
    await clock.advance(121_000);
  };
  store.scripts.push({ kind: "after", rival: retryElsewhere });
  await expect(engine.queues.enqueue(request, Buffer.from("x"))).rejects.toMatchObject({
    code: "store_unavailable",
    outcomeUnknown: false,
  });
  expect([...store.objects.keys()].filter((name) => name.startsWith("m/"))).toHaveLength(1);
});

test("a stall that is short beside the dedupe window does not fail the enqueue", async () => {
  const { engine, store, clock } = testEngine({ store: new ScriptedStore({ exclusive: false }) });
  const request = { queue, dedupeKey: "daily", dedupeWindowSeconds: 86_400 };
  const { promise: until, resolve } = Promise.withResolvers<void>();
  store.scripts.push({ kind: "wait", until, next: { kind: "conflict" } });
  const enqueued = engine.queues.enqueue(request, Buffer.from("x"));
  await clock.advance(600_000);
  resolve();
  expect(await enqueued).toMatchObject({ duplicate: false });
});
