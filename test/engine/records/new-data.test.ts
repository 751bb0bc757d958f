/** Which calls a store that has only its reserve left refuses, and how a queue reports errors. */
import { describe, expect, test, vi } from "vitest";
import { StoreFailure } from "../../../src/ports/store.ts";
import { refusing } from "../../support/only-reserve.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { testEngine } from "../../support/test-engine.ts";

const full = { code: "store_full" };
const json = (value: unknown): Buffer => Buffer.from(JSON.stringify(value));
const consumer = { queue: "q", owner: "w", waitSeconds: -1 };

function setUp(exclusive: boolean) {
  const { engine, store, clock } = testEngine({ store: new ScriptedStore({ exclusive }) });
  return { engine, queues: engine.queues, store, clock, refuse: refusing(store) };
}

describe.each([true, false])("exclusive: %s", (exclusive) => {
  test("a holder renews and commits what it has staged, but stages nothing new", async () => {
    const { engine, refuse } = setUp(exclusive);
    const lease = await engine.acquire({ key: "k", owner: "o" });
    await engine.update(lease, json({ n: 1 }));
    refuse("data", "entry");
    await expect(engine.update(lease, json({ n: 2 }))).rejects.toMatchObject(full);
    await engine.keepAlive({ ...lease, ttlSeconds: 100 });
    await engine.release(lease);
    const next = await engine.acquire({ key: "k", owner: "o" });
    expect(next.version).toBe(1);
    await engine.remove(next);
    await engine.release(next);
    expect(await engine.get({ key: "k", public: true })).toMatchObject({ exists: false });
  });

  test("a new key is refused later than new data", async () => {
    const { engine, refuse } = setUp(exclusive);
    refuse("data");
    await engine.acquire({ key: "first", owner: "o" });
    refuse("data", "entry");
    await expect(engine.acquire({ key: "second", owner: "o" })).rejects.toMatchObject(full);
  });

  test("messages are delivered, settled, redriven and purged, but not added", async () => {
    const { queues, refuse } = setUp(exclusive);
    for (const unique of ["a", "b", "c"]) await queues.enqueue({ queue: "q", unique }, json(1));
    refuse("data", "entry");
    await expect(queues.enqueue({ queue: "q" }, json(2))).rejects.toMatchObject(full);
    const replacing = { queue: "q", unique: "c", replace: true };
    await expect(queues.enqueue(replacing, json(2))).rejects.toMatchObject(full);
    const [first] = await queues.dequeue(consumer);
    await queues.ack({ ...first });
    const [second] = await queues.dequeue(consumer);
    await queues.nack({ ...second, intent: "permanent" });
    expect(await queues.redrive({ queue: "q", all: true })).toMatchObject({ changed: 1 });
    expect(await queues.dequeue({ ...consumer, withState: true })).toHaveLength(1);
    expect(await queues.purgeMessages({ queue: "q" })).toMatchObject({ purged: 1 });
  });

  test("a queue whose deliveries fail does not look empty", async () => {
    const { queues, store, clock } = setUp(exclusive);
    await queues.enqueue({ queue: "q" }, json(1));
    const failing = vi.spyOn(store, "apply").mockRejectedValue(new StoreFailure("full", "no room"));
    await expect(queues.dequeue(consumer)).rejects.toMatchObject(full);
    // The message is held back now.
    await expect(queues.subscribe(consumer, {})).rejects.toMatchObject(full);
    const waiting = queues.dequeue({ ...consumer, waitSeconds: 30 }).catch((error) => error);
    await clock.advance(1_000);
    expect(await waiting).toMatchObject(full);
    failing.mockRestore();
    await clock.advance(1_000);
    expect(await queues.dequeue(consumer)).toHaveLength(1);
    await expect(queues.dequeue(consumer)).rejects.toMatchObject({ code: "waiting" });
  });
});

test("a consumer that waits learns that the store cannot be read any more", async () => {
  const { queues, store, clock } = setUp(false);
  const waiting = queues.dequeue({ ...consumer, waitSeconds: 60 }).catch((error) => error);
  await clock.advance(100);
  vi.spyOn(store, "scan").mockRejectedValue(new StoreFailure("failed", "the disk is gone"));
  await clock.advance(61_000);
  expect(await waiting).toMatchObject({ code: "store_failed" });
});
