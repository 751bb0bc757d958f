/** client.transaction over an engine in memory. */
import { expect, expectTypeOf, test } from "vitest";
import { LeaseLostError, LockdTransportError } from "../../../src/api/errors.ts";
import type { TransactionKey } from "../../../src/client/txn/txn-types.ts";
import type { Transaction } from "../../../src/client/types.ts";
import type { ClientClock } from "../../../src/platform/client-ports.ts";
import type { ManualClock } from "../../support/manual-clock.ts";
import {
  advancing,
  leaseExpired,
  lostResponse,
  sessionFixture,
} from "../leases/session-fixture.ts";
import { txnFixture } from "./txn-probe.ts";

async function twoKeys(tx: Transaction): Promise<void> {
  const keys = await tx.acquireAll(["b", "a"]);
  for (const key of keys) await key.save({ by: key.key });
}

test("keys change together when the body returns, and not at all when it throws", async () => {
  const { client, read, probe } = txnFixture();
  const failed = client.transaction(async (tx) => {
    await twoKeys(tx);
    throw new Error("no");
  });
  await expect(failed).rejects.toThrow("no");
  expect([await read("a"), await read("b")]).toEqual([null, null]);
  expect(await client.transaction(async (tx) => twoKeys(tx).then(() => tx.txnId))).toBe(
    probe.decisions.at(-1)?.txnId,
  );
  expect([await read("a"), await read("b")]).toEqual([{ by: "a" }, { by: "b" }]);
  expect(probe.decisions.map(({ state }) => state)).toEqual(["rollback", "commit"]);
  for (const key of ["a", "b"]) expect((await client.describe(key)).leaseId).toBeUndefined();
});

test("keys are taken in one order, and returned in the order requested", async () => {
  const { client, lockd } = txnFixture();
  const names = await client.transaction(async (tx) => {
    const keys = await tx.acquireAll(["c", { key: "A", namespace: "zoo" }, "b", "B", "a"]);
    return keys.map(({ key }) => key);
  });
  expect(names.map((name) => name.toLowerCase())).toEqual(["c", "a", "b", "b", "a"]);
  const requested = lockd.requests("acquire").map(({ namespace, key }) => `${namespace}/${key}`);
  expect(requested.map((name) => name.toLowerCase())).toEqual([
    "default/a",
    "default/b",
    "default/c",
    "zoo/a",
  ]);
});

test("unchanged keys are released without a decision", async () => {
  const { client, lockd, probe } = txnFixture();
  const value = await client.transaction(async (tx) => {
    const keys = await tx.acquireAll(["a", { key: "b" }]);
    expectTypeOf(keys).toEqualTypeOf<readonly [TransactionKey, TransactionKey]>();
    expectTypeOf(await tx.acquireAll("a b".split(" "))).toEqualTypeOf<readonly TransactionKey[]>();
    return await keys[0].loadOr("none");
  });
  expect(value).toBe("none");
  expect(probe.decisions).toEqual([]);
  expect(lockd.requests("release")).toHaveLength(2);
  expect((await client.describe("a")).leaseId).toBeUndefined();
});

test("the same key again is the key already held", async () => {
  const { client } = txnFixture();
  await client.transaction(async (tx) => {
    expect(await tx.acquire("a")).toBe(await tx.acquire({ key: " A " }));
  });
});

test("all or none: a key that is held by others gives the others back", async () => {
  const { client, clock } = txnFixture();
  const held = await client.acquire({ key: "b", owner: "other", ttlMs: 600_000 });
  const running = client.transaction(
    async (tx) => {
      await expect(tx.acquireAll(["a", "b", "c"])).rejects.toMatchObject({
        code: "acquire_timeout",
      });
      expect((await client.describe("a")).leaseId).toBeUndefined();
      return await tx.acquire("a");
    },
    { waitMs: 2_000 },
  );
  expect((await advancing(clock, running)).key).toBe("a");
  await held.release();
});

test("the keys cannot be ended by themselves", async () => {
  const { client, read } = txnFixture();
  await client.transaction(async (tx) => {
    const key = await tx.acquire("a");
    await key.save(1);
    const loose = key as unknown as Record<"release" | "close", () => Promise<void>>;
    await expect(loose.release()).rejects.toThrow("key of a transaction");
    await loose.close();
    await key.save(2);
  });
  expect(await read("a")).toBe(2);
});

test("a change nobody waited for is committed all the same", async () => {
  const { client, read } = txnFixture();
  await client.transaction(async (tx) => {
    const key = await tx.acquire("a");
    key.save({ n: 1 }).catch(() => {});
  });
  expect(await read("a")).toEqual({ n: 1 });
});

test("a commit whose response is lost is decided again, and once only", async () => {
  const { client, read, clock, probe } = txnFixture();
  probe.lose(lostResponse(), 3);
  await advancing(clock, client.transaction(twoKeys), 10);
  expect(probe.decisions.map(({ state }) => state)).toEqual(Array(4).fill("commit"));
  expect(await read("a")).toEqual({ by: "a" });
  expect((await client.describe("a")).version).toBe(1);
});

test("a commit of unknown outcome is reported as such and not run again", async () => {
  const { client, clock, probe } = txnFixture();
  probe.lose(lostResponse(), 10_000);
  let runs = 0;
  const running = client.transaction(
    async (tx) => {
      runs += 1;
      await twoKeys(tx);
    },
    { retries: 3 },
  );
  const error = await advancing(clock, running).catch((reason: unknown) => reason);
  expect(error).toBeInstanceOf(LockdTransportError);
  expect(error).toMatchObject({ outcomeUnknown: true, message: expect.stringMatching("replay") });
  expect(runs).toBe(1);
  const [first] = probe.decisions;
  expect(await client.txn.replay(first?.txnId ?? "")).toMatchObject({ state: "commit" });
});

test("a transaction decided by others cannot commit, and says so", async () => {
  const { client, read } = txnFixture();
  const running = client.transaction(async (tx) => {
    await twoKeys(tx);
    await client.txn.rollback({ txnId: tx.txnId });
  });
  await expect(running).rejects.toMatchObject({ code: "txn_conflict" });
  expect(await read("a")).toBeNull();
});

test("a lost lease aborts the signal, and nothing is committed", async () => {
  const { client, lockd, clock, read } = txnFixture();
  lockd.fail("keepAlive", leaseExpired);
  const running = client.transaction(
    async (tx) => {
      await twoKeys(tx);
      await new Promise<void>((resolve) => {
        tx.signal.addEventListener("abort", () => resolve());
      });
    },
    { ttlMs: 4_000 },
  );
  await expect(advancing(clock, running)).rejects.toBeInstanceOf(LeaseLostError);
  expect([await read("a"), await read("b")]).toEqual([null, null]);
});

test("keys are kept alive for as long as the body runs", async () => {
  const { client, clock, read } = txnFixture();
  const running = client.transaction(
    async (tx) => {
      await twoKeys(tx);
      await clock.advance(60_000);
    },
    { ttlMs: 4_000 },
  );
  await advancing(clock, running);
  expect(await read("b")).toEqual({ by: "b" });
});

test("after a pause longer than the leases nothing is committed without asking", async () => {
  const late: { clock?: ManualClock } = {};
  const stoppedClock: ClientClock = {
    wallMs: () => late.clock?.wallMs() ?? 0,
    monotonicMs: () => late.clock?.monotonicMs() ?? 0,
    schedule: () => ({ cancel: () => {} }),
  };
  const { client, clock } = sessionFixture({ clock: stoppedClock });
  late.clock = clock;
  const other = { owner: "other", ttlMs: 30_000 };
  const running = client.transaction(
    async (tx) => {
      // As if the process had stood still: no keepalive ran, and somebody else was faster.
      await tx.acquire("b");
      await (await tx.acquire("a")).save(1);
      await clock.advance(20_000);
      await (await client.acquire({ ...other, key: "b" })).release();
    },
    { ttlMs: 4_000 },
  );
  await expect(advancing(clock, running)).rejects.toBeInstanceOf(LeaseLostError);
  expect(await client.loadOr("a", null)).toBeNull();
});

test("timeoutMs ends the body, and everything is released at once", async () => {
  const { client, clock, read } = txnFixture();
  const running = client.transaction(
    async (tx) => {
      await twoKeys(tx);
      await new Promise(() => {});
    },
    { timeoutMs: 5_000 },
  );
  await expect(advancing(clock, running)).rejects.toMatchObject({ code: "timeout" });
  expect(await read("a")).toBeNull();
  expect((await client.describe("a")).leaseId).toBeUndefined();
});

test("a key granted after the end is given back", async () => {
  const { client, lockd, clock } = txnFixture();
  let letGo = (): void => {};
  const held = new Promise<void>((resolve) => {
    letGo = resolve;
  });
  lockd.next("acquire", async (_probed, through) => {
    await held;
    return await through();
  });
  const abort = new AbortController();
  const running = client.transaction(async (tx) => tx.acquire("late"), abort.signal);
  await clock.advance(10);
  abort.abort(new Error("enough"));
  await expect(running).rejects.toThrow("enough");
  letGo();
  await clock.advance(10);
  expect((await client.describe("late").catch(() => undefined))?.leaseId).toBeUndefined();
});

test("a transient failure reruns the body only with retries, under a new id", async () => {
  const { client, lockd, clock } = txnFixture();
  const ids: string[] = [];
  const body = async (tx: Transaction): Promise<void> => {
    ids.push(tx.txnId);
    await twoKeys(tx);
  };
  lockd.fail("update", leaseExpired, 2);
  await expect(client.transaction(body)).rejects.toBeInstanceOf(LeaseLostError);
  await advancing(clock, client.transaction(body, { retries: 1 }));
  expect(new Set(ids).size).toBe(3);
  const own = client.transaction(
    async (tx) => {
      ids.push(tx.txnId);
      throw new Error("mine");
    },
    { retries: 5 },
  );
  await expect(own).rejects.toThrow("mine");
  expect(ids).toHaveLength(4);
});
