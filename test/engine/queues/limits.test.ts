/** How queues handle limits, drains, unknown outcomes and damaged records. */

import { describe, expect, test } from "vitest";
import { dedupeKeyGraceMs } from "../../../src/engine/queues/groups-and-dedupe.ts";
import { StoreFailure, type VersionTag } from "../../../src/ports/store.ts";
import { silentTelemetry } from "../../../src/ports/telemetry.ts";
import { identityOf } from "../../conformance/queue-fixture.ts";
import { settled } from "../../support/manual-clock.ts";
import { meterTotal } from "../../support/recording-meter.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { testEngine } from "../../support/test-engine.ts";

const queue = "jobs";
const nowhere = { queue, owner: "w", waitSeconds: -1 };
const forever = { queue, owner: "w", waitSeconds: 0 };

function put(
  fixture: ReturnType<typeof testEngine>,
  request = {},
  text = "x",
): Promise<{ messageId: string }> {
  return fixture.engine.queues.enqueue({ queue, ...request }, Buffer.from(text));
}

async function take(fixture: ReturnType<typeof testEngine>) {
  const [delivery] = await fixture.engine.queues.dequeue(nowhere);
  if (delivery === undefined) throw new Error("a page was empty");
  return delivery;
}

/** A value nested too deeply to serialise. */
function nested(levels: number): Record<string, unknown> {
  let value: Record<string, unknown> = {};
  for (let level = 0; level < levels; level += 1) value = { a: value };
  return value;
}

describe("limits", () => {
  test("very deeply nested attributes are refused as too long", async () => {
    const fixture = testEngine();
    const deep = nested(100_000);
    await expect(put(fixture, { attributes: deep })).rejects.toMatchObject({
      code: "invalid_body",
    });
  });

  test("a failure counts, however long or deep the error is", async () => {
    const fixture = testEngine();
    await put(fixture, { maxAttempts: 2 });
    for (const lastError of [nested(100_000), { message: "<td>".repeat(10_000) }]) {
      const { messageId, leaseId, fencingToken, metaEtag, txnId } = await take(fixture);
      const address = { queue, messageId, leaseId, fencingToken, metaEtag, txnId };
      await fixture.engine.queues.nack({ ...address, lastError });
    }
    const { letters } = await fixture.engine.queues.deadLetters({ queue });
    const previous = { message: expect.stringMatching(/^<td>.*… \(cut from 40000 characters\)$/) };
    expect(letters).toMatchObject([{ failureAttempts: 2, lastError: { previous } }]);
  });

  test("consumers beyond the limit get queue_busy", async () => {
    const fixture = testEngine({ queues: { consumersMax: 2 } });
    const waiting = [1, 2].map(() => fixture.engine.queues.dequeue(forever));
    await settled();
    const third = fixture.engine.queues.dequeue(forever);
    await expect(third).rejects.toMatchObject({ code: "queue_busy", retryAfterMs: 1000 });
    await put(fixture);
    await put(fixture);
    expect((await Promise.all(waiting)).map((page) => page.length)).toEqual([1, 1]);
    await put(fixture);
    await expect(take(fixture)).resolves.toMatchObject({ attempts: 1 });
  });

  test("a drain ends waits, streams and watches; settling goes on", async () => {
    const fixture = testEngine();
    const { queues } = fixture.engine;
    await put(fixture);
    const held = await take(fixture);
    await put(fixture);
    const stream = await queues.subscribe({ ...forever, pageSize: 5 });
    const deliveries = stream[Symbol.asyncIterator]();
    await deliveries.next();
    const next = deliveries.next();
    const watched = (await queues.watch({ queue }))[Symbol.asyncIterator]();
    await watched.next();
    const nextEvent = watched.next();
    const waiting = queues.dequeue(forever).catch((error: unknown) => error);
    await settled();
    expect(fixture.engine.liveLeases()).toBe(2);
    fixture.engine.beginDrain(5_000);
    expect(await waiting).toMatchObject({ code: "shutdown_draining" });
    expect((await next).done).toBe(true);
    expect((await nextEvent).done).toBe(true);
    await expect(take(fixture)).rejects.toMatchObject({ code: "shutdown_draining" });
    await expect(queues.subscribe(forever)).rejects.toMatchObject({ code: "shutdown_draining" });
    await put(fixture);
    await expect(queues.ack(identityOf(held))).resolves.toMatchObject({ acked: true });
    expect(fixture.engine.liveLeases()).toBe(1);
    expect(fixture.clock.scheduled).toBe(0);
  });

  test.each([true, false])(
    "a watch that begins during a drain ends, exclusive: %s",
    async (exclusive) => {
      const { engine } = testEngine({ store: new ScriptedStore({ exclusive }) });
      engine.beginDrain(5_000);
      const events = (await engine.queues.watch({ queue }))[Symbol.asyncIterator]();
      expect(await events.next()).toMatchObject({ done: true });
    },
  );

  test("an ack by another process opens the window within a second", async () => {
    const store = new ScriptedStore({ exclusive: false });
    const here = testEngine({ store });
    const there = testEngine({ store, clock: here.clock });
    await put(here);
    await put(here, {}, "second");
    const stream = await here.engine.queues.subscribe({ ...forever, pageSize: 1 });
    const deliveries = stream[Symbol.asyncIterator]();
    const first = await deliveries.next();
    let second: unknown;
    const next = deliveries.next().then((result) => {
      second = result.value;
    });
    await here.clock.advance(2_000);
    expect(second).toBeUndefined();
    await there.engine.queues.ack(identityOf(first.value));
    await here.clock.advance(1_000);
    await next;
    expect(second).toMatchObject({ attempts: 1, payloadBytes: 6 });
    await stream.close();
  });

  test("an idle engine keeps no timers after its waiters have left", async () => {
    const fixture = testEngine();
    const leaving = new AbortController();
    const { signal } = leaving;
    const waiting = fixture.engine.queues.dequeue(forever, { signal }).catch(() => "gone");
    await put(fixture, { delaySeconds: 50 });
    await settled();
    expect(fixture.clock.scheduled).toBeGreaterThan(0);
    leaving.abort(new Error("left"));
    expect(await waiting).toBe("gone");
    expect(fixture.clock.scheduled).toBe(0);
  });
});

describe("unknown outcomes", () => {
  const script = (
    store: ScriptedStore,
    kind: "lose-response" | "lose-request" | "land-late",
  ): void => void store.scripts.push({ kind });

  test("an enqueue survives a lost response, and reports a lost request", async () => {
    const fixture = testEngine();
    script(fixture.store, "lose-response");
    const { messageId } = await put(fixture);
    expect((await take(fixture)).messageId).toBe(messageId);
    script(fixture.store, "lose-request");
    const lost = put(fixture).catch((error: unknown) => error);
    await fixture.clock.advance(5_000);
    expect(await lost).toMatchObject({ code: "store_unavailable", outcomeUnknown: true });
  });

  test("a large payload is kept while its record may still be written", async () => {
    const fixture = testEngine();
    const large = "x".repeat(20_000);
    script(fixture.store, "land-late");
    const late = put(fixture, {}, large).catch((error: unknown) => error);
    await fixture.clock.advance(5_000);
    expect(await late).toMatchObject({ outcomeUnknown: true });
    // The next write makes the delayed one land.
    await put(fixture, { delaySeconds: 60 });
    const delivery = await take(fixture);
    expect(delivery.payloadBytes).toBe(20_000);
    expect(fixture.store.streams.size).toBe(1);
  });

  test.each(["lose-response", "lose-request"] as const)(
    "dequeue and ack take effect once despite %s",
    async (kind) => {
      const fixture = testEngine();
      const { messageId } = await put(fixture);
      script(fixture.store, kind);
      const delivery = await take(fixture);
      expect(delivery).toMatchObject({ messageId, attempts: 1, fencingToken: 1 });
      script(fixture.store, kind);
      await expect(fixture.engine.queues.ack(identityOf(delivery))).resolves.toMatchObject({
        acked: true,
      });
      await expect(take(fixture)).rejects.toMatchObject({ code: "waiting" });
    },
  );

  test("an ack has an unknown outcome if another consumer may have acked", async () => {
    const slow = testEngine({ store: new ScriptedStore({ exclusive: false }) });
    await put(slow, { visibilityTimeoutSeconds: 1 });
    const delivery = await take(slow);
    // The response is lost, and the lease has expired by the time the record is read back.
    slow.store.scripts.push({ kind: "lose-response" });
    const acking = slow.engine.queues.ack(identityOf(delivery)).catch((error: unknown) => error);
    const { get } = slow.store;
    slow.store.get = async (name) => {
      await slow.clock.advance(1_500);
      slow.store.get = get;
      return get.call(slow.store, name);
    };
    expect(await acking).toMatchObject({ outcomeUnknown: true });
  });
});

describe("damage", () => {
  test("a message without its payload becomes a dead letter, and holds up no other", async () => {
    const fixture = testEngine();
    const { messageId } = await put(fixture, {}, "x".repeat(20_000));
    await put(fixture, {}, "good");
    fixture.store.streams.clear();
    const lost = { lostPayloads: 1 };
    const list = () => fixture.engine.queues.list({ queue, checkPayloads: true });
    expect((await list()).queues).toMatchObject([lost]);
    const delivery = await take(fixture);
    expect(Buffer.from(delivery.payload as Uint8Array).toString()).toBe("good");
    await expect(take(fixture)).rejects.toMatchObject({ code: "waiting" });
    const { letters } = await fixture.engine.queues.deadLetters({ queue });
    expect(letters).toMatchObject([{ messageId, lastError: { reason: "payload_lost" } }]);
    expect((await list()).queues).toMatchObject([{ dead: 1, ...lost }]);
  });

  test("a damaged record does not block other messages", async () => {
    const fixture = testEngine();
    const { messageId } = await put(fixture);
    const name = `m/default/${queue}/${messageId}`;
    const stored = fixture.store.objects.get(name);
    if (stored === undefined) throw new Error("not stored");
    fixture.store.objects.set(name, { ...stored, bytes: stored.bytes.slice(0, -1) });
    await put(fixture, {}, "good");
    const next = testEngine({ store: fixture.store });
    const [delivery] = await next.engine.queues.dequeue(nowhere);
    expect(Buffer.from(delivery?.payload as Uint8Array).toString()).toBe("good");
    const stats = await next.engine.queues.stats({ queue });
    expect(stats.available).toBe(false);
  });

  test("a dequeue reports store errors, which lose no message", async () => {
    const fixture = testEngine();
    const { messageId } = await put(fixture);
    const failure = new StoreFailure("unavailable", "not now");
    for (let at = 0; at < 20; at += 1) fixture.store.scripts.push({ kind: "fail", failure });
    const refused = fixture.engine.queues.dequeue({ ...nowhere, waitSeconds: 3 });
    const outcome = refused.catch((error: unknown) => error);
    await fixture.clock.advance(5_000);
    expect(await outcome).toMatchObject({ code: "store_unavailable" });
    fixture.store.scripts.length = 0;
    expect(await take(fixture)).toMatchObject({ messageId, attempts: 1 });
  });
});

describe("sweeping", () => {
  const day = 24 * 3_600_000;
  const everything = { opsMax: 1_000, signal: undefined };

  test("deletes expired records and orphans, and keeps what is still needed", async () => {
    const fixture = testEngine();
    await put(fixture, { ttlSeconds: 1 });
    await put(fixture, { dedupeKey: "k", dedupeWindowSeconds: 10, group: "g" });
    await put(fixture, {}, "x".repeat(20_000));
    fixture.store.streams.set(
      `p/default/${queue}/00000000-0000-7000-8000-0000000000ff`,
      Buffer.from("x"),
    );
    await fixture.clock.advance(10_000 + dedupeKeyGraceMs);
    await fixture.engine.sweep(everything);
    const kinds = (): string[] => [...fixture.store.objects.keys()].map((name) => name.slice(0, 2));
    expect(kinds().sort()).toEqual(["g/", "m/", "m/"]);
    expect(fixture.store.streams.size).toBe(2);
    for (let at = 0; at < 2; at += 1) {
      await fixture.clock.advance(day);
      expect(await fixture.engine.sweep(everything)).toMatchObject({ complete: true });
    }
    expect(fixture.store.streams.size).toBe(1);
    const page = await fixture.engine.queues.dequeue({ ...nowhere, pageSize: 5 });
    expect(page).toHaveLength(2);
    await Promise.all(page.map((delivery) => fixture.engine.queues.ack(identityOf(delivery))));
    await fixture.clock.advance(day);
    await fixture.engine.sweep(everything);
    expect(kinds()).toEqual([]);
  });

  test("a sweep with a small budget resumes where it stopped", async () => {
    const fixture = testEngine();
    for (let at = 0; at < 10; at += 1) await put(fixture, { ttlSeconds: 1 });
    await fixture.clock.advance(5_000);
    let sweeps = 0;
    for (let complete = false; !complete; sweeps += 1) {
      complete = (await fixture.engine.sweep({ opsMax: 3, signal: undefined })).complete;
    }
    expect(sweeps).toBeGreaterThan(2);
    expect(fixture.store.objects.size).toBe(0);
  });

  test("damaged records are reported and kept; later records are still swept", async () => {
    const warned: unknown[] = [];
    const warn = (_sys: string, event: string, fields?: object): unknown =>
      warned.push({ event, ...fields });
    const fixture = testEngine({ telemetry: { ...silentTelemetry, warn } });
    const { engine, store, clock } = fixture;
    await engine.acquire({ key: "z", owner: "w", ttlSeconds: 1 });
    await put(fixture, { ttlSeconds: 1 });
    await put(fixture, { dedupeKey: "k", dedupeWindowSeconds: 1 });
    const damaged = [
      "k/default/a",
      `m/default/${queue}/0`,
      `d/default/${queue}/0`,
      `g/default/${queue}/0`,
    ];
    for (const name of damaged) {
      store.objects.set(name, { bytes: Buffer.from("rubbish"), tag: name as VersionTag });
    }
    // The key's record is unreadable, so this object may still be needed.
    store.streams.set("b/default/a/1", Buffer.from("x"));
    for (let run = 0; run < 3; run += 1) {
      await clock.advance(day);
      expect(await engine.sweep(everything)).toMatchObject({ complete: true });
    }
    for (const name of damaged) expect(store.objects.has(name)).toBe(true);
    expect(store.streams.has("b/default/a/1")).toBe(true);
    expect(warned).toContainEqual(
      expect.objectContaining({ event: "sweeper.damaged", name: "k/default/a" }),
    );
    const left = [...store.objects.keys()].filter((name) => !damaged.includes(name));
    expect(left.map((name) => name.slice(0, 2)).sort()).toEqual(["k/", "m/"]);
    expect((await engine.describe({ key: "z" })).leaseId).toBeUndefined();
  });

  test("a message of an abandoned commit appears once its group's record is repaired", async () => {
    const fixture = testEngine({ transactions: { retentionSeconds: 100 } });
    const { engine, store, clock } = fixture;
    const txnId = "00000000000000000tg0";
    await put(fixture, { group: "g" }, "before");
    await put(fixture, { group: "g", txnId }, "sent");
    const [name = "", group] = [...store.objects].find(([one]) => one.startsWith("g/")) ?? [];
    if (group === undefined) throw new Error("there is no record of the group");
    store.objects.set(name, { ...group, bytes: Buffer.from("rubbish") });
    await expect(put(fixture, { group: "g" })).rejects.toMatchObject({ code: "store_corrupt" });
    const commit = engine.transactions.decide({ txnId, state: "commit" });
    const refused = expect(commit).rejects.toMatchObject({ code: "store_corrupt" });
    await clock.advance(101_000);
    await refused;
    const swept = engine.sweep(everything);
    await clock.advance(1_000);
    await swept;
    expect(meterTotal(engine, "txn.abandoned", "commit")).toBe(1);
    store.objects.set(name, group);
    await engine.sweep(everything);
    const texts: string[] = [];
    for (let at = 0; at < 2; at += 1) {
      const delivery = await take(fixture);
      texts.push(Buffer.from(delivery.payload as Uint8Array).toString());
      await engine.queues.ack(identityOf(delivery));
    }
    expect(texts).toEqual(["before", "sent"]);
  });
});

test.each([Number.NaN, Number.POSITIVE_INFINITY])(
  "a delay of %d in a batch is refused",
  async (delayMs) => {
    const messages = [{ payload: Buffer.from("a"), delayMs }];
    const sent = testEngine().engine.queues.enqueueMany({ queue: "q", messages });
    await expect(sent).rejects.toMatchObject({ code: "invalid_body" });
  },
);
