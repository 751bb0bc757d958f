/** `modify` on a manual clock: its calls, its function's mistakes, and lost responses. */
import { describe, expect, expectTypeOf, test } from "vitest";
import { LockdTimeoutError } from "../../../src/api/errors.ts";
import type { Lockd } from "../../../src/api/lockd.ts";
import { clientOver } from "../../../src/client/client.ts";
import type { LockdClient } from "../../../src/client/types.ts";
import { markSteps } from "../../../src/engine/records/store-mark.ts";
import { systemRandom } from "../../../src/platform/random.ts";
import { openTestLockd } from "../../../src/testing/testing.ts";
import { ProbedLockd } from "../../support/probed-lockd.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { testEngine } from "../../support/test-engine.ts";
import { advancing, lostResponse } from "./session-fixture.ts";

/** `client` is probed, and `other` goes straight to the engine, which `restart` replaces. */
async function setUp(exclusive = true) {
  const { clock, store, ...made } = testEngine({ store: new ScriptedStore({ exclusive }) });
  let { engine } = made;
  const current = new Proxy({} as Lockd, {
    get: (_, name) => Reflect.get(engine, name).bind(engine),
    has: (_, name) => name in engine,
  });
  const restart = (on = store): void => {
    ({ engine } = testEngine({ store: on, clock }));
  };
  const lockd = new ProbedLockd(current);
  const client = clientOver(() => lockd, { clock });
  const other = clientOver(() => current, { clock });
  await clock.advance(60_000);
  return { client, other, lockd, engine, clock, store, restart };
}

function count(client: LockdClient, o?: Parameters<LockdClient["modify"]>[2]): Promise<number> {
  return client.modify<number>("k", (n = 0) => n + 1, o);
}

async function countOften(client: LockdClient, times: number): Promise<void> {
  for (let done = 0; done < times; done += 1) await count(client);
}

test("the state's type may be given, or left open", async () => {
  const { lockd } = await openTestLockd();
  const visits = await lockd.modify("visits", ({ n } = { n: 0 }) => ({ n: n + 1 }));
  expect(visits.n).toBe(1);
  const typed = await lockd.modify<{ n: number }>("visits", async (state) => {
    expectTypeOf(state).toEqualTypeOf<{ n: number } | undefined>();
    return { n: (state?.n ?? 0) + 1 };
  });
  expectTypeOf(typed).toEqualTypeOf<{ n: number }>();
  expect(typed).toEqual({ n: 2 });
  await lockd.close();
});

describe("calls", () => {
  test("concurrent calls of one client read once, and write once each", async () => {
    const { client, lockd, store } = await setUp();
    expect(await Promise.all([count(client), count(client), count(client)])).toEqual([1, 2, 3]);
    expect(lockd.verbs).toBe("get replace replace replace");
    expect(store.applies).toBe(3);
  });

  test("after two conflicts it takes the lease", async () => {
    const { client, other, lockd } = await setUp();
    for (const _conflict of [1, 2]) {
      lockd.next("replace", (_, through) => count(other).then(through));
    }
    expect(await count(client)).toBe(3);
    expect(lockd.verbs).toBe("get replace replace acquire replace");
  });

  test("it does not take a free key for which somebody waits", async () => {
    const { client, other, clock, store } = await setUp(false);
    const { engine } = testEngine({ store, clock, random: systemRandom() });
    await count(client);
    const holder = await engine.acquire({ key: "k", owner: "another process" });
    const waiter = other.withLease("k", async (lease) =>
      lease.save(10 * Number(await lease.load())),
    );
    await clock.advance(0);
    // The waiter learns of this release only at its next poll.
    await engine.release(holder);
    expect(await advancing(clock, count(client))).toBe(11);
    await waiter;
  });

  test("it waits for a prepared transaction whose lease has expired", async () => {
    const { client, other, engine, clock } = await setUp();
    const decision = { txnId: systemRandom().xid(), decider: "postgres:shop:1" };
    await (await other.acquire("k", { txnId: decision.txnId, ttlMs: 1_000 })).save(50);
    await engine.transactions.decide({ ...decision, state: "pending" });
    await clock.advance(5_000);
    const counting = count(client);
    await clock.advance(5_000);
    await engine.transactions.decide({ ...decision, state: "commit" });
    expect(await advancing(clock, counting)).toBe(51);
  });

  test("inside withLease of the same key it waits for itself", async () => {
    const { client, clock } = await setUp();
    await client.withLease("k", async () => {
      await expect(count(client, { waitMs: 0 })).rejects.toMatchObject({ code: "waiting" });
      const waiting = advancing(clock, count(client, { waitMs: 1_000 }));
      await expect(waiting).rejects.toMatchObject({ code: "acquire_timeout" });
      const stop = new AbortController();
      const stopped = count(client, stop.signal);
      await clock.advance(0);
      stop.abort(new Error("stopped"));
      await expect(stopped).rejects.toThrow("stopped");
    });
    expect(await count(client)).toBe(1);
  });

  test("the timeout holds behind another call of the client", async () => {
    const { client, clock } = await setUp();
    void client.modify("k", () => new Promise(() => {}));
    const late = advancing(clock, count(client, { timeoutMs: 1_000 }));
    await expect(late).rejects.toMatchObject({ code: "timeout", outcomeUnknown: false });
  });

  test("calls that wait for their turn do not sit out a failing server one by one", async () => {
    const { client, lockd, clock } = await setUp();
    lockd.fail("get", new LockdTimeoutError("timeout", "silent"));
    for (const _call of [2, 3]) lockd.next("get", () => new Promise(() => {}));
    for (const _call of [1, 2, 3]) count(client).catch(() => {});
    await clock.advance(0);
    expect(lockd.verbs).toBe("get get get");
  });

  test("the changes of an expired lease are discarded, and its holder is told", async () => {
    const { client, other, clock } = await setUp();
    const holder = await other.acquire("k", { ttlMs: 1_000 });
    await holder.save(50);
    await clock.advance(2_000);
    expect(await count(client)).toBe(1);
    await expect(holder.release()).rejects.toMatchObject({ staged: true });
  });

  test("a draining server refuses it", async () => {
    const { client, engine } = await setUp();
    engine.beginDrain(1_000);
    await expect(count(client)).rejects.toMatchObject({ code: "shutdown_draining" });
  });
});

describe("the function", () => {
  test.each<[string, () => unknown, string]>([
    ["throws", () => JSON.parse("{"), "JSON"],
    ["rejects", () => Promise.reject(new Error("sold out")), "sold out"],
    ["returns nothing", () => {}, "must return the new state"],
    ["returns a BigInt", () => 1n, "no JSON form"],
  ])("%s, and nothing is committed", async (_what, change, message) => {
    const { client, lockd, store } = await setUp();
    await expect(client.modify("k", change)).rejects.toThrow(message);
    expect([lockd.verbs, store.applies]).toEqual(["get", 0]);
  });

  test("may change its argument, and the caller the result", async () => {
    const { client } = await setUp();
    const push = () =>
      client.modify<number[]>("k", (list = []) => {
        list.push(1);
        return list;
      });
    (await push()).push(2);
    expect(await push()).toEqual([1, 1]);
  });

  test("neither refuses nor confirms a state that was only remembered", async () => {
    const { client, other } = await setUp();
    await count(client);
    await count(other);
    const needsTwo = (n?: number) => (n === 2 ? n : Promise.reject(new Error("not 2")));
    expect(await client.modify("k", needsTwo)).toBe(2);
    await count(other);
    expect(await client.modify("k", (n) => n)).toBe(3);
  });

  test("gets the restored state when a version comes again, under a higher token", async () => {
    const { client, other, lockd, restart } = await setUp();
    await count(client);
    const restored = new ScriptedStore();
    const mark = { isWhole: true, tokenFloor: 1_000, createdAtMs: 0, restoredAtMs: 0 };
    await restored.apply(markSteps(mark));
    restart(restored);
    await other.modify("k", () => 50);
    expect(await count(client)).toBe(51);
    expect((await lockd.status({ key: "k" })).fencingToken).toBe(1_002);
  });
});

describe("a lost response", () => {
  /** The next `replace` arrives or not, then `meanwhile` runs, and its caller gets no response. */
  function lose(lockd: ProbedLockd, arrives: boolean, meanwhile: () => Promise<unknown>): void {
    lockd.next("replace", async (_, through) => {
      if (arrives) await through();
      await meanwhile();
      throw lostResponse();
    });
  }

  const both = [true, false];

  test.each(both.flatMap((arrives) => [0, 1, 5].map((commits) => ({ arrives, commits }))))(
    "counts once: arrived $arrives, $commits commits since",
    async ({ arrives, commits }) => {
      const { client, other, lockd } = await setUp();
      lose(lockd, arrives, () => countOften(other, commits));
      expect(await count(client)).toBe(arrives ? 1 : commits + 1);
      expect(await client.load("k")).toBe(commits + 1);
    },
  );

  test("counts once under the lease, with commits since", async () => {
    const { client, other, lockd } = await setUp();
    lockd.next("replace", () => ({ outcome: "needs_lease", version: 0 }));
    lose(lockd, true, () => countOften(other, 5));
    expect(await count(client)).toBe(1);
    expect(await client.load("k")).toBe(6);
  });

  test.each(["before", "after"])("a delayed request arrives %s the lease", async (when) => {
    const { client, other, lockd } = await setUp();
    const holder = await other.acquire("k");
    let arrive: () => Promise<unknown> = () => Promise.reject(new Error("nothing was sent"));
    lockd.next("replace", (_, through) => {
      arrive = through;
      throw lostResponse();
    });
    lockd.next("acquire", async (_, through) => {
      await holder.release();
      if (when === "before") await arrive().then(() => countOften(other, 2));
      return await through();
    });
    expect(await count(client)).toBe(1);
    await arrive();
    expect(await client.load("k")).toBe(when === "before" ? 3 : 1);
    expect((await lockd.status({ key: "k" })).held).toBe(false);
  });

  test.each([
    { arrives: true, commits: 0, result: 1 },
    { arrives: false, commits: 1, result: 2 },
    { arrives: true, commits: 1, result: "unknown" },
    { arrives: false, commits: 2, result: "unknown" },
  ])("after a failover: arrived $arrives, $commits commits since: $result", async (row) => {
    const { client, other, lockd, clock, restart } = await setUp();
    lose(lockd, row.arrives, async () => {
      await clock.advance(100);
      restart();
      await clock.advance(5_000);
      await countOften(other, row.commits);
    });
    const result = await count(client).catch((error) => error.outcomeUnknown && "unknown");
    expect(result).toBe(row.result);
    expect(await client.load("k")).toBe(result === "unknown" ? 2 : result);
  });

  test("is unknown once the server has forgotten the commit", async () => {
    const { client, other, lockd, engine, clock } = await setUp();
    lose(lockd, true, async () => {
      await count(other);
      await clock.advance(1);
      const request = { key: "x".repeat(512), id: "i".repeat(64), ifVersion: 0, state: "1" };
      for (let at = 0; at < 26_000; at += 1) {
        await engine.replace({ ...request, key: String(at).padEnd(512, "x") });
      }
    });
    await expect(count(client)).rejects.toMatchObject({ code: "transport", outcomeUnknown: true });
    expect(await client.load("k")).toBe(2);
  });

  test("is unknown if no server responds, and the next call is a new change", async () => {
    const { client, lockd } = await setUp();
    await count(client);
    lockd
      .lose("replace", lostResponse())
      .fail("replace", new LockdTimeoutError("timeout", "silent"));
    await expect(count(client)).rejects.toMatchObject({ code: "timeout", outcomeUnknown: true });
    expect(await count(client)).toBe(3);
  });

  test("an id does not stand for an earlier commit after a removal", async () => {
    const { client, other } = await setUp();
    await count(client);
    await other.withLease("k", (lease) => lease.remove());
    const needsNone = (n?: number) => (n === undefined ? 7 : Promise.reject(new Error("exists")));
    await client.modify("k", needsNone);
    expect(await client.load("k")).toBe(7);
  });

  test("of the store is unknown if another process has committed since", async () => {
    const { client, clock, store } = await setUp(false);
    const { engine } = testEngine({ store, clock, random: systemRandom() });
    const elsewhere = clientOver(() => engine, { clock });
    const { promise: until, resolve } = Promise.withResolvers<void>();
    store.scripts.push({ kind: "respond-late", until, isLost: true });
    const counting = count(client);
    await clock.advance(0);
    await count(elsewhere);
    resolve();
    await expect(counting).rejects.toMatchObject({ outcomeUnknown: true });
    expect(await client.load("k")).toBe(2);
  });

  test("of the store counts once if the write lands after a drain has begun", async () => {
    const { client, engine, clock, store } = await setUp();
    const { promise: until, resolve } = Promise.withResolvers<void>();
    store.scripts.push({ kind: "wait", until, next: { kind: "land-late" } });
    const counting = count(client);
    await clock.advance(0);
    engine.beginDrain(1_000);
    resolve();
    expect(await counting).toBe(1);
  });
});

describe("an abort while the commit is on its way", () => {
  async function aborted(respond: Promise<void>) {
    const { client, lockd, clock } = await setUp();
    const stop = new AbortController();
    const slow: Parameters<ProbedLockd["next"]>[1] = async (_probed, through) => {
      stop.abort(new Error("stopped"));
      const result = await through();
      await respond;
      return result;
    };
    for (const _attempt of [1, 2, 3]) lockd.next("replace", slow);
    return advancing(clock, count(client, stop.signal));
  }

  test("does not hide that it has committed", async () => {
    expect(await aborted(Promise.resolve())).toBe(1);
  });

  test("has an unknown outcome if no response comes", async () => {
    await expect(aborted(new Promise(() => {}))).rejects.toMatchObject({ outcomeUnknown: true });
  });
});
