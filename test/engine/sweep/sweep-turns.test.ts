/** The sweep of a store without a server: its pace, and its races with other processes. */
import { expect, test } from "vitest";
import { InlineSweep } from "../../../src/embedded/inline-sweep.ts";
import type { Engine } from "../../../src/engine/engine.ts";
import { orphanDayMs } from "../../../src/engine/sweep/orphans.ts";
import {
  passPauseMs,
  readSweepRecord,
  runPauseMs,
  sweepRecordName,
} from "../../../src/engine/sweep/sweep-turns.ts";
import { StoreFailure, type VersionTag } from "../../../src/ports/store.ts";
import { identityOf } from "../../conformance/queue-fixture.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { countingRandom, testEngine } from "../../support/test-engine.ts";

const queue = "jobs";
const large = Buffer.alloc(20_000, "x");
const orphan = `p/default/${queue}/00000000-0000-7000-8000-0000000000ff`;

function fixture() {
  const store = new ScriptedStore({ exclusive: false });
  const clock = new ManualClock();
  const random = countingRandom();
  /** A new process, which knows only what is in the store. */
  const command = (): Engine => testEngine({ store, clock, random }).engine;
  const count = (prefix: string): number =>
    [...store.objects.keys()].filter((name) => name.startsWith(prefix)).length;
  const sweepAfter = async (ms: number): Promise<number> => {
    await clock.advance(ms);
    return await command().takeSweepTurn();
  };
  return { store, clock, command, count, sweepAfter, engine: command() };
}

async function take({ queues }: Engine) {
  const [delivery] = await queues.dequeue({ queue, owner: "w", waitSeconds: -1 });
  if (delivery === undefined) throw new Error("nothing there");
  return identityOf(delivery);
}

test("finished groups go after a day, and a group with a message stays", async () => {
  const { engine, count, sweepAfter } = fixture();
  for (const group of ["done", "waiting"]) await engine.queues.enqueue({ queue, group }, large);
  await engine.queues.ack(await take(engine));
  await sweepAfter(passPauseMs);
  expect(count("g/")).toBe(2);
  await sweepAfter(orphanDayMs);
  expect(count("g/")).toBe(1);
});

test("a group that gets a message just before its deletion keeps its order", async () => {
  const { engine, store, sweepAfter } = fixture();
  const put = () => engine.queues.enqueue({ queue, group: "g" }, Buffer.from("x"));
  await put();
  await engine.queues.ack(await take(engine));
  store.scripts.push({ kind: "work" }, { kind: "after", rival: put });
  await sweepAfter(2 * orphanDayMs);
  await put();
  await take(engine);
  await expect(take(engine)).rejects.toMatchObject({ code: "waiting" });
});

test("each process makes one bounded run, where the last one stopped", async () => {
  const { engine, store, count, sweepAfter } = fixture();
  await engine.queues.enqueue({ queue, dedupeKey: "k", dedupeWindowSeconds: 1 }, large);
  await engine.acquire({ key: "k", owner: "w" }).then((lease) => engine.release(lease));
  for (const [name, stored] of [...store.objects]) {
    if (!/^[kd]\//.test(name)) continue;
    for (let at = 1; at < 1_500; at += 1) store.objects.set(name + at, stored);
  }
  expect([await sweepAfter(passPauseMs), count("d/")]).toEqual([runPauseMs, 1_500]);
  const applies = store.applies;
  expect([await sweepAfter(runPauseMs - 1), store.applies]).toEqual([1, applies]);
  // While there is much to delete, the next run is due at once.
  expect([await sweepAfter(1), count("d/")]).toEqual([0, 953]);
  expect([await sweepAfter(0), count("d/")]).toEqual([passPauseMs, 0]);
});

test("of two processes that find a run due, one makes it", async () => {
  const { command } = fixture();
  const pauses = await Promise.all([command().takeSweepTurn(), command().takeSweepTurn()]);
  expect(pauses).toEqual([passPauseMs, runPauseMs]);
});

test("an orphan goes when another process sees it a day later", async () => {
  const { store, sweepAfter } = fixture();
  for (const name of [orphan, "b/default/k/1", "b/default/k/2"]) store.streams.set(name, large);
  await sweepAfter(0);
  store.streams.delete("b/default/k/2");
  await sweepAfter(orphanDayMs - passPauseMs);
  expect(store.streams.size).toBe(2);
  await sweepAfter(passPauseMs);
  expect([store.streams.size, (await readSweepRecord(store)).record.orphans]).toEqual([0, []]);
});

test.each<[string, (engine: Engine) => Promise<() => Promise<unknown>>]>([
  ["an enqueue", async (engine) => () => engine.queues.enqueue({ queue }, large)],
  [
    "an enqueue in a transaction",
    async (engine) => () => engine.queues.enqueue({ queue, txnId: "00000000000000000tg0" }, large),
  ],
  [
    "a redrive into a group",
    async (engine) => {
      await engine.queues.enqueue({ queue, group: "g", maxAttempts: 1 }, large);
      await engine.queues.nack(await take(engine));
      return () => engine.queues.redrive({ queue, all: true });
    },
  ],
  [
    "an update",
    async (engine) => {
      const lease = await engine.acquire({ key: "k", owner: "w" });
      return () => engine.update(lease, Buffer.from(`"${large}"`));
    },
  ],
])("%s that is paused until its body is swept fails", async (_name, prepare) => {
  const { engine, store, sweepAfter } = fixture();
  const call = await prepare(engine);
  const bodies = store.streams.size;
  const pause = async (): Promise<void> => {
    await sweepAfter(0);
    await sweepAfter(orphanDayMs);
    expect(store.streams.size).toBe(bodies);
  };
  store.scripts.push({ kind: "wait", until: settled().then(pause), next: { kind: "conflict" } });
  await expect(call()).rejects.toThrow("stored too long ago");
});

test("a failure is left in the record until a run succeeds", async () => {
  const { store, sweepAfter } = fixture();
  const listStreams = store.listStreams.bind(store);
  store.listStreams = () => Promise.reject(new StoreFailure("unavailable", "not now"));
  await expect(sweepAfter(0)).rejects.toThrow("not now");
  expect((await readSweepRecord(store)).record.failure?.error).toContain("not now");
  store.listStreams = listStreams;
  await sweepAfter(passPauseMs);
  expect((await readSweepRecord(store)).record.failure).toBeUndefined();
});

test("a damaged record is replaced", async () => {
  const { store, clock, sweepAfter } = fixture();
  store.objects.set(sweepRecordName, { bytes: Buffer.from("?"), tag: "x" as VersionTag });
  await sweepAfter(0);
  expect((await readSweepRecord(store)).record.dueMs).toBe(clock.wallMs() + passPauseMs);
});

test.each([
  { changes: true, dueInMs: 0, runs: 1 },
  { changes: false, dueInMs: 0, runs: 0 },
  { changes: true, dueInMs: 1, runs: 0 },
])("a command with %j runs when it closes, and does not fail", async (given) => {
  const failures: unknown[] = [];
  const sweep = new InlineSweep({
    engine: { takeSweepTurn: () => Promise.reject(new Error("full")) },
    clock: new ManualClock(),
    dueInMs: given.dueInMs,
    onFailure: (error) => failures.push(error),
  });
  if (given.changes) sweep.changed();
  await sweep.close();
  expect(failures).toHaveLength(given.runs);
});

test("a long-running program goes on while there is much to delete", async () => {
  const clock = new ManualClock();
  const pauses = [0, 0, passPauseMs, passPauseMs];
  const engine = { takeSweepTurn: async () => pauses.shift() ?? 0 };
  const sweep = new InlineSweep({ engine, clock, dueInMs: 0 });
  sweep.changed();
  for (let second = 0; second < 5; second += 1) await clock.advance(1_000);
  sweep.changed();
  await clock.advance(1_000);
  expect(pauses).toHaveLength(1);
  await clock.advance(passPauseMs);
  expect(pauses).toHaveLength(0);
});
