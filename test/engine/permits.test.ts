/** Every call that takes a permit of a pool gives it back, however it ends. */
import { expect, onTestFinished, test, vi } from "vitest";
import type { LockdCall } from "../../src/api/lockd.ts";
import type { Engine } from "../../src/engine/engine.ts";
import { Pool } from "../../src/engine/pool.ts";
import { advancing } from "../client/leases/session-fixture.ts";
import { NaiveIndex } from "../support/naive-index.ts";
import { ScriptedStore } from "../support/scripted-store.ts";
import { testEngine } from "../support/test-engine.ts";

const queue = "q";
const consumer = { queue, owner: "w", waitSeconds: 2 };
const put = ({ queues }: Engine) => queues.enqueue({ queue }, Buffer.from("x"));

async function firstOf(items: AsyncIterable<unknown>): Promise<void> {
  for await (const _ of items) return;
}

async function awaitJob(engine: Engine, call: LockdCall, isFinished: boolean): Promise<unknown> {
  await engine.queues.configure({ queue, keepSeconds: 60 });
  const { messageId } = await put(engine);
  if (isFinished) await engine.queues.cancel({ queue, messageId });
  return await engine.queues.outcome({ queue, messageId, waitSeconds: 2 }, call);
}

const calls: Readonly<Record<string, (engine: Engine, call: LockdCall) => Promise<unknown>>> = {
  "a wait for a key": async (engine, call) => {
    await engine.acquire({ key: "k", owner: "holder", ttlSeconds: 600 });
    await engine.acquire({ key: "k", owner: "w", blockSeconds: 2 }, call);
  },
  "a wait for a message": ({ queues }, call) => queues.dequeue(consumer, call),
  "a subscription without a message": ({ queues }, call) => queues.subscribe(consumer, call),
  "a subscription that is left": async (engine, call) => {
    await put(engine);
    await firstOf(await engine.queues.subscribe(consumer, call));
  },
  "a watch of a queue": async (engine, call) => {
    await put(engine);
    await firstOf(await engine.queues.watch({ queue }, call));
  },
  "a wait for a finished job": (engine, call) => awaitJob(engine, call, true),
  "a wait for an unfinished job": (engine, call) => awaitJob(engine, call, false),
  "a stream of changes": async ({ observation }, call) =>
    (await observation.changes({}, call)).close(),
  "a query for keys": ({ queries }, call) => queries.keys({}, call),
  "a query for documents": async ({ queries }, call) => firstOf(await queries.documents({}, call)),
  "a flush in the background": ({ queries }, call) => queries.flushIndex({ mode: "async" }, call),
};

const endings = ["by itself", "by an abort"];

test.each(Object.keys(calls).flatMap((name) => endings.map((ending) => [name, ending] as const)))(
  "%s, ended %s",
  async (name, ending) => {
    const take = vi.spyOn(Pool.prototype, "take");
    onTestFinished(() => take.mockRestore());
    const store = new ScriptedStore();
    const index = new NaiveIndex(store);
    const { engine, clock } = testEngine({ store, index: () => index });
    const abort = new AbortController();
    if (ending === "by an abort") clock.schedule(1_000, () => abort.abort());
    const ended = calls[name]?.(engine, { signal: abort.signal }).catch(() => {});
    await advancing(clock, Promise.resolve(ended));
    const pools = take.mock.contexts as Pool[];
    expect(new Set(pools.map(({ used }) => used))).toEqual(new Set([0]));
  },
);
