/** Expired dedupe keys are deleted even on a store that is never idle. */
import { expect, test, vi } from "vitest";
import { StoreFailure } from "../../../src/engine/ports/store.ts";
import { silentTelemetry, type Telemetry } from "../../../src/engine/ports/telemetry.ts";
import { dedupeKeyGraceMs } from "../../../src/engine/queues/groups-and-dedupe.ts";
import { settled } from "../../support/manual-clock.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { countingRandom, type TestEngine, testEngine } from "../../support/test-engine.ts";

const queue = "jobs";
const dedupeWindowSeconds = 100;

async function put({ engine }: TestEngine, key: string): Promise<boolean> {
  const request = { queue, dedupeKey: key, dedupeWindowSeconds };
  return (await engine.queues.enqueue(request, Buffer.from("x"))).duplicate;
}

const keysIn = (store: ScriptedStore): number =>
  [...store.objects.keys()].filter((name) => name.startsWith("d/")).length;

/** A fixed xid and uuid, different for each process. */
const onlyIdsOf = (run: number) => ({
  ...countingRandom(),
  xid: () => `${(run * 1_000).toString(32).padStart(19, "0")}g`,
  uuid: () =>
    `${run.toString(16).padStart(8, "0")}-0000-7000-8000-${String(run).padStart(12, "0")}`,
});

test("enqueues delete expired keys without any idle sweep", async () => {
  const store = new ScriptedStore();
  const world = testEngine({ store });
  for (let at = 0; at < 300; at += 1) await put(world, `old ${at}`);
  await world.clock.advance(dedupeWindowSeconds * 1_000 - 1_000);
  for (let at = 0; at < 100; at += 1) await put(world, `young ${at}`);
  expect(await put(world, "old 7")).toBe(true);
  expect(keysIn(store)).toBe(400);
  await world.clock.advance(1_000 + dedupeKeyGraceMs);
  // Each new key checks two records, so 600 keys cover more than one full cycle.
  for (let at = 0; at < 600; at += 1) await put(world, `new ${at}`);
  await world.engine.close();
  expect(keysIn(store)).toBe(700);
});

test("no keys are read while none can have expired", async () => {
  const world = testEngine();
  for (let at = 0; at < 200; at += 1) await put(world, `early ${at}`);
  await settled();
  const scan = vi.spyOn(world.store, "scan");
  for (let at = 0; at < 200; at += 1) await put(world, `later ${at}`);
  await world.engine.close();
  expect(scan.mock.calls.filter(([prefix]) => prefix === "d/")).toEqual([]);
});

test("unexpired keys are never deleted, however many are added", async () => {
  const world = testEngine();
  for (let at = 0; at < 1_000; at += 1) await put(world, String(at));
  for (let at = 0; at < 1_000; at += 1) expect(await put(world, String(at))).toBe(true);
  expect(keysIn(world.store)).toBe(1_000);
  await world.engine.close();
});

test("processes that add only one key each also delete expired keys", async () => {
  const store = new ScriptedStore();
  const first = testEngine({ store });
  for (let at = 0; at < 40; at += 1) await put(first, `old ${at}`);
  await first.engine.close();
  for (let run = 1; run <= 60; run += 1) {
    const next = testEngine({ store, random: onlyIdsOf(run) });
    await next.clock.advance(dedupeWindowSeconds * 1_000 + dedupeKeyGraceMs);
    await put(next, `new ${run}`);
    await next.engine.close();
  }
  expect(keysIn(store)).toBe(60);
});

test("a damaged record is left in place and does not block the cleanup", async () => {
  const world = testEngine();
  for (let at = 0; at < 50; at += 1) await put(world, `old ${at}`);
  const [damaged = ""] = [...world.store.objects.keys()].filter((name) => name.startsWith("d/"));
  const stored = world.store.objects.get(damaged);
  if (stored !== undefined)
    world.store.objects.set(damaged, { ...stored, bytes: Buffer.from("?") });
  await world.clock.advance(dedupeWindowSeconds * 1_000 + dedupeKeyGraceMs);
  for (let at = 0; at < 200; at += 1) await put(world, `new ${at}`);
  await world.engine.close();
  expect(world.store.objects.has(damaged)).toBe(true);
  expect(keysIn(world.store)).toBe(201);
});

test("a commit delayed past the window by a crash still finds its key taken", async () => {
  const store = new ScriptedStore({ exclusive: false });
  const first = testEngine({ store });
  const random = countingRandom();
  for (let at = 0; at < 1_000; at += 1) random.xid();
  const next = testEngine({ store, clock: first.clock, random });
  // This triggers a recovery scan, so the next one is some seconds away.
  await put(next, "before");
  const txnId = "00000000000000000tg0";
  const key = { queue, dedupeKey: "k", dedupeWindowSeconds: 1 };
  await first.engine.queues.enqueue({ ...key, txnId }, Buffer.from("second"));
  await first.engine.queues.enqueue(key, Buffer.from("first"));
  // The decision is written, and the process dies before it is carried out.
  const dead = { kind: "wait", until: new Promise<never>(() => {}) } as const;
  store.scripts.push({ kind: "work" }, dead, dead, dead);
  void first.engine.transactions.decide({ txnId, state: "commit", tcTerm: 1 });
  await settled();
  store.scripts.length = 0;
  await first.clock.advance(2_000);
  for (let at = 0; at < 200; at += 1) await put(next, `other ${at}`);
  const messagesIn = (): number =>
    [...store.objects.keys()].filter((name) => name.startsWith("m/")).length;
  expect(messagesIn()).toBe(203);
  await next.engine.transactions.replay({ txnId });
  expect(messagesIn()).toBe(202);
  const page = { queue, owner: "w", waitSeconds: -1, pageSize: 64 };
  const texts: string[] = [];
  for (let taken = 0; taken < 202; ) {
    const some = await next.engine.queues.dequeue(page);
    if (some.length === 0) break;
    taken += some.length;
    for (const { payload } of some) texts.push(String(payload));
  }
  expect(texts).toContain("first");
  expect(texts).not.toContain("second");
  await next.engine.close();
});

test("a failing store is scanned occasionally, not on every enqueue", async () => {
  const warned: string[] = [];
  const telemetry = {
    ...silentTelemetry,
    warn: (_sys: string, event: string) => warned.push(event),
  };
  const world = testEngine({ telemetry: telemetry as Telemetry });
  world.store.scan = async () => {
    throw new StoreFailure("unavailable", "not now");
  };
  for (let at = 0; at < 129; at += 1) await put(world, String(at));
  await world.engine.close();
  expect(warned.filter((event) => event === "queue.dedupe_keys.failed")).toHaveLength(3);
});
