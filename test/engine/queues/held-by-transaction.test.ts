/** A consumer with a stale view of a message must not disturb the transaction that holds it. */
import { expect, test } from "vitest";
import { Engine } from "../../../src/engine/engine.ts";
import { silentTelemetry } from "../../../src/ports/telemetry.ts";
import { MemoryBackend, MemoryStore } from "../../../src/storage/memory/memory-store.ts";
import { identityOf } from "../../conformance/queue-fixture.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { countingRandom, testEngine } from "../../support/test-engine.ts";

const txnId = "00000000000000000tg0";

/** Two processes on one store. */
function twoEngines() {
  const backend = new MemoryBackend();
  const clock = new ManualClock();
  const engine = () =>
    new Engine({
      clock,
      random: countingRandom(),
      telemetry: silentTelemetry,
      store: new MemoryStore({ backend }),
      defaultNamespace: "default",
      jsonBytesMax: 1024 * 1024,
      defaultTtlSeconds: 30,
      maxTtlSeconds: 1800,
      acquireBlockSeconds: 60,
    });
  return { clock, one: engine(), other: engine() };
}

async function take(engine: Engine, queue: string, request: object = {}) {
  const [delivery] = await engine.queues.dequeue({
    queue,
    owner: "w",
    waitSeconds: -1,
    ...request,
  });
  if (delivery === undefined) throw new Error(`${queue} has nothing`);
  return delivery;
}

test.each([
  ["of a group", { group: "g" }],
  ["that expires meanwhile", { ttlSeconds: 5 }],
])(
  "a message %s, seen before another process took it, stays with its transaction",
  async (_, how) => {
    const { clock, one, other } = twoEngines();
    for (const text of ["first", "second"]) {
      await one.queues.enqueue({ queue: "in", ...how }, Buffer.from(text));
    }
    await one.queues.ack(identityOf(await take(one, "in")));
    expect((await other.queues.stats({ queue: "in" })).available).toBe(true);
    const held = await take(one, "in", { txnId, visibilityTimeoutSeconds: 60 });
    await one.queues.enqueue({ queue: "out", txnId }, Buffer.from("made"));
    if ("ttlSeconds" in how) await clock.advance(10_000);
    await expect(take(other, "in")).rejects.toThrow();
    expect((await one.transactions.explain({ txnId })).state).toBe("pending");
    await one.queues.ack(identityOf(held));
    expect((await take(other, "out")).fencingToken).toBe(1);
    await one.close();
    await other.close();
  },
);

test("a message that its transaction has committed does not become a dead letter", async () => {
  const store = new ScriptedStore({ exclusive: false });
  const one = testEngine({ store });
  const other = testEngine({ store });
  const late = testEngine({ store, clock: other.clock }).engine;
  const { queues } = other.engine;
  await queues.enqueue({ queue: "in", maxDeliveries: 1 }, Buffer.from("once"));
  expect((await late.queues.stats({ queue: "in" })).available).toBe(true);
  await take(other.engine, "in", { txnId, visibilityTimeoutSeconds: 5 });
  const held = await one.engine.acquire({ key: "k", owner: "w", txnId, ttlSeconds: 60 });
  await one.engine.update(held, Buffer.from("{}"));
  await other.clock.advance(10_000);
  // By the committer's clock the lease still runs. The decision is durable but not applied.
  const applied = Promise.withResolvers<void>();
  let committed: Promise<unknown> | undefined;
  const rival = async () => {
    committed = one.engine.transactions.decide({ txnId, state: "commit", tcTerm: 1 });
    await settled();
  };
  store.scripts.push({ kind: "after", rival }, { kind: "work" });
  store.scripts.push({ kind: "wait", until: applied.promise });
  await expect(take(late, "in", { txnId })).rejects.toThrow();
  applied.resolve();
  await committed;
  expect((await queues.deadLetters({ queue: "in" })).letters).toEqual([]);
});
