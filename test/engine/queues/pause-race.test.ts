/** A pause or a rate that is set while a lease is on its way to the store. */
import { describe, expect, test } from "vitest";
import type { Delivery } from "../../../src/api/queues.ts";
import type { Engine } from "../../../src/engine/engine.ts";
import { systemRandom } from "../../../src/platform/random.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";
import { type Script, ScriptedStore } from "../../support/scripted-store.ts";
import { testEngine } from "../../support/test-engine.ts";

const queue = "jobs";
const asked = { queue, owner: "w", waitSeconds: -1 };
const payload = Buffer.from("x");
const ignore = (): void => {};

type Queues = Engine["queues"];

function put(queues: Queues, count: number) {
  return queues.enqueueMany({ queue, messages: Array(count).fill({ payload }) });
}

async function subscribed(queues: Queues, pageSize = 1) {
  const items = (await queues.subscribe({ ...asked, pageSize }))[Symbol.asyncIterator]();
  return { items, first: (await items.next()).value as Delivery };
}

function dequeuing(request: object) {
  return async (queues: Queues) => {
    await put(queues, 3);
    return () => queues.dequeue({ ...asked, ...request }).catch(ignore);
  };
}

/** Each sets a queue up, and returns the call that leases. Only a dequeue may fail. */
const paths: Record<string, (queues: Queues) => Promise<() => Promise<unknown>>> = {
  "a dequeue": dequeuing({}),
  "a dequeue of a page": dequeuing({ pageSize: 3 }),
  "a dequeue with state": dequeuing({ withState: true }),
  "a dequeue in a transaction": dequeuing({ txnId: "00000000000000000tg0" }),
  async "a subscription"(queues) {
    await put(queues, 4);
    const { items } = await subscribed(queues, 4);
    return () => items.next();
  },
  async "an ack that takes the next message"(queues) {
    await put(queues, 4);
    const { first } = await subscribed(queues);
    return () => queues.ackMany({ queue, messages: [{ ...first, next: true }] });
  },
  async "an enqueue for waiting consumers"(queues) {
    for (const _ of [1, 2, 3]) queues.dequeue({ ...asked, waitSeconds: 60 }).catch(ignore);
    await settled();
    return () => put(queues, 3);
  },
};

function processes(exclusive: boolean) {
  const clock = new ManualClock();
  const store = new ScriptedStore({ exclusive });
  const start = () => testEngine({ store, clock, random: systemRandom() }).engine;
  const consumer = start();
  const operator = exclusive ? consumer : start();
  const configure = async (change: object): Promise<void> => {
    const done = operator.queues.configure({ queue, ...change });
    await settled();
    await Promise.all([done, clock.advance(500)]);
  };
  const leased = async (): Promise<readonly string[]> => {
    const { messages } = await operator.observation.messages({ queue });
    return messages.filter(({ attempts }) => attempts > 0).map(({ messageId }) => messageId);
  };
  /** Holds the writes of `call` back until `meanwhile` has returned. @returns the new leases */
  const race = async (call: () => Promise<unknown>, meanwhile: () => Promise<void>) => {
    const before = await leased();
    const { promise: until, resolve } = Promise.withResolvers<void>();
    store.scripts.push(...Array<Script>(8).fill({ kind: "wait", until }));
    const called = call();
    await settled();
    expect(store.scripts.splice(0).length).toBeLessThan(8);
    await meanwhile();
    resolve();
    await settled();
    await Promise.all([called, clock.advance(3_000)]);
    return (await leased()).filter((id) => !before.includes(id));
  };
  return { store, queues: consumer.queues, configure, race };
}

describe.each([false, true])("exclusive: %s", (exclusive) => {
  describe.each(Object.entries(paths))("%s", (_name, setUp) => {
    test("leases nothing once a pause has returned, and the queue can be resumed", async () => {
      const { queues, configure, race } = processes(exclusive);
      expect(await race(await setUp(queues), () => configure({ paused: true }))).toEqual([]);
      await configure({ paused: false });
      await queues.stats({ queue });
      await put(queues, 4);
      expect(await queues.dequeue(asked)).toHaveLength(1);
    });

    test("counts against a new rate", async () => {
      const { queues, configure, race } = processes(exclusive);
      expect(await race(await setUp(queues), () => configure({ rate: "1/h" }))).toHaveLength(1);
      await expect(queues.dequeue(asked)).rejects.toThrow("at its rate of 1/h");
    });
  });

  test("deliveries are written side by side, once each, and leave no settings", async () => {
    const { store, queues, race } = processes(exclusive);
    await put(queues, 3);
    await queues.stats({ queue });
    const before = store.applies;
    const allSent = async () => expect(store.applies - before).toBe(3);
    expect(await race(() => queues.dequeue({ ...asked, pageSize: 3 }), allSent)).toHaveLength(3);
    expect(store.applies - before).toBe(3);
    expect([...store.objects.keys()].filter((name) => name.startsWith("qs/"))).toEqual([]);
  });
});
