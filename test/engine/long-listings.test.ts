/** Long listings let other calls run, and stay right when those write. */
import { expect, test } from "vitest";
import type { Engine } from "../../src/engine/engine.ts";
import type { ObjectPage, PageOptions } from "../../src/ports/store.ts";
import { identityOf } from "../conformance/queue-fixture.ts";
import { type ManualClock, settled } from "../support/manual-clock.ts";
import { ScriptedStore } from "../support/scripted-store.ts";
import { testEngine } from "../support/test-engine.ts";

/** A store whose pages are short, and take a millisecond of work each. */
class BusyStore extends ScriptedStore {
  clock: ManualClock | undefined;
  pages = 0;

  override scan(prefix: string, { after, limit }: PageOptions): Promise<ObjectPage> {
    this.pages += 1;
    this.clock?.work(1);
    return super.scan(prefix, { after, limit: Math.min(limit, 2) });
  }
}

function fixture(exclusive = true) {
  const store = new BusyStore({ exclusive });
  const { engine, clock } = testEngine({ store });
  /** Runs a listing, and `between` in each pause. `longest` is the most pages at a stretch. */
  async function look<Result>(
    listing: () => Promise<Result>,
    between = async (): Promise<unknown> => 0,
  ) {
    await clock.advance(0);
    store.clock = clock;
    store.pages = 0;
    let longest = 0;
    let isOver = false;
    const { schedule } = Object.getPrototypeOf(clock) as ManualClock;
    const paused: (() => void)[] = [];
    clock.schedule = (delayMs, run) =>
      schedule.call(clock, delayMs, delayMs === 0 ? () => paused.push(run) : run);
    const result = listing().finally(() => {
      isOver = true;
    });
    result.catch(() => {});
    do {
      await settled();
      longest = Math.max(longest, store.pages);
      if (!isOver) await between();
      await clock.advance(0);
      store.pages = 0;
      for (const run of paused.splice(0)) run();
    } while (!isOver);
    return { result: await result, longest };
  }
  return { engine, store, look };
}

const body = Buffer.from("x");

async function times(count: number, write: (at: number) => Promise<unknown>): Promise<void> {
  for (let at = 0; at < count; at += 1) await write(at);
}

async function addDeadLetter({ queues }: Engine, queue: string): Promise<void> {
  await queues.enqueue({ queue, maxAttempts: 1 }, body);
  const taken = await queues.dequeue({ queue, owner: "w", waitSeconds: -1 });
  for (const delivery of taken) await queues.nack(identityOf(delivery));
}

type Step<Result> = (engine: Engine, at: number) => Promise<Result>;
const addQueue: Step<unknown> = ({ queues }, at) => queues.enqueue({ queue: `q${at}` }, body);
const addKey: Step<unknown> = (engine, at) =>
  engine.acquire({ namespace: `n${at}`, key: "k", owner: "o" });

const listings: Record<string, { add: Step<unknown>; count: Step<unknown>; isShared?: true }> = {
  queues: {
    add: addQueue,
    count: async ({ queues }) => (await queues.list({ checkPayloads: true })).queues.length,
  },
  "the queues of an overview": {
    add: addQueue,
    count: async ({ observation }) => (await observation.overview({})).queues.length,
  },
  "dead letters": {
    add: (engine) => addDeadLetter(engine, "q"),
    count: async ({ queues }) => (await queues.list({ queue: "q" })).queues[0]?.dead,
  },
  namespaces: { add: addKey, count: async (engine) => (await engine.namespaces()).length },
  transactions: {
    add: (engine, at) => {
      const txnId = `${String(at).padStart(19, "a")}g`;
      return engine.queues.enqueue({ queue: "q", txnId }, body);
    },
    count: async ({ transactions }) => (await transactions.list({})).transactions.length,
  },
  "held keys without a server": {
    add: addKey,
    count: async ({ observation }) => (await observation.overview({})).counts.keysHeld,
    isShared: true,
  },
};

test.each(Object.entries(listings))("a listing of %s pauses", async (_name, listing) => {
  const { engine, look } = fixture(!listing.isShared);
  await times(60, (at) => listing.add(engine, at));
  const { result, longest } = await look(() => listing.count(engine, 0));
  expect(result).toBe(60);
  expect(longest).toBeLessThan(20);
});

test.each([true, false])("the scan of one long queue pauses (sole writer: %s)", async (isSole) => {
  const { engine, store, look } = fixture(isSole);
  const other = testEngine({ store }).engine;
  await times(60, () => other.queues.enqueue({ queue: "q", delaySeconds: 600 }, body));
  const { result, longest } = await look(() => engine.queues.list({ queue: "q" }));
  expect(result.queues).toMatchObject([{ delayed: 60 }]);
  expect(longest).toBeLessThan(8);
});

test("a backup pauses", async () => {
  const { engine, store, look } = fixture();
  await times(60, (at) => addQueue(engine, at));

  store.snapshot = async () => store;
  const { longest } = await look(async () => Array.fromAsync(await engine.backups.save({})));
  expect(longest).toBeLessThan(20);
});

test("a listing ends at its next pause when its caller is gone", async () => {
  const { engine, look } = fixture();
  await times(20, (at) => addQueue(engine, at));
  const caller = new AbortController();
  const listing = look(
    () => engine.queues.list({}, { signal: caller.signal }),
    async () => caller.abort(new Error("gone")),
  );
  await expect(listing).rejects.toThrow("gone");
});

test("a message that is redriven during a listing is counted once", async () => {
  for (let pauses = 1; pauses <= 6; pauses += 1) {
    const { engine, look } = fixture();
    await times(6, (at) => addDeadLetter(engine, `q${at}`));
    let left = pauses;
    const { result } = await look(
      () => engine.queues.list({}),
      async () => {
        left -= 1;
        if (left === 0)
          await times(6, (at) => engine.queues.redrive({ queue: `q${at}`, all: true }));
      },
    );
    expect(result.queues.map(({ ready, dead }) => ready + dead)).toEqual([1, 1, 1, 1, 1, 1]);
  }
});

test("an overview shows the leases as they are after its queues were counted", async () => {
  const { engine, look } = fixture();
  await times(20, (at) => addQueue(engine, at));
  const lease = await engine.acquire({ key: "k", owner: "o", ttlSeconds: 5 });
  const { result } = await look(
    () => engine.observation.overview({}),
    () => engine.keepAlive({ ...lease, ttlSeconds: 600 }),
  );
  expect(result.leases[0]?.remainingMs).toBeGreaterThan(500_000);
});
