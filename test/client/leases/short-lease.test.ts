/** A lease that the store cuts to its limit is noticed, whatever the clocks say. */
import { afterEach, expect, onTestFinished, test, vi } from "vitest";
import { failure } from "../../../src/api/errors.ts";
import { shortenedTo } from "../../../src/client/leases/short-lease.ts";
import type { LockdClient } from "../../../src/client/types.ts";
import { openLockd } from "../../../src/index.ts";
import { addressOf } from "../../conformance/lockd-suite.ts";
import { testEngine } from "../../support/test-engine.ts";

afterEach(() => vi.restoreAllMocks());

test.each([0, -600_000, 600_000])("with a clock that is %i ms ahead", async (aheadMs) => {
  const { engine, clock } = testEngine({ maxTtlSeconds: 1_800 });
  const ours = { wallMs: () => clock.wallMs() + aheadMs, monotonicMs: () => clock.monotonicMs() };
  const cases = [[30], [1_800], [1_860, 1_800], [7_200, 1_800]] as const;
  for (const [ttlSeconds, granted] of cases) {
    const lease = await engine.acquire({ key: `k${ttlSeconds}`, owner: "w", ttlSeconds });
    expect(await shortenedTo(engine, ours, { ...lease, ttlSeconds })).toBe(granted);
    await clock.advance(20_000);
    const renewedAt = clock.monotonicMs();
    const { expiresAtUnix } = await engine.keepAlive({ ...addressOf(lease), ttlSeconds });
    const renewed = { ...lease, expiresAtUnix, ttlSeconds, renewedAt };
    expect(await shortenedTo(engine, ours, renewed)).toBe(granted);
  }
});

test("without the right to read, our own clock shows a large cut", async () => {
  const { engine, clock } = testEngine({ maxTtlSeconds: 1_800 });
  const blind = { status: () => Promise.reject(failure("namespace_forbidden", "write only")) };
  const lease = await engine.acquire({ key: "k", owner: "w", ttlSeconds: 7_200 });
  expect(await shortenedTo(blind, clock, { ...lease, ttlSeconds: 7_200 })).toBe(1_800);
  expect(await shortenedTo(blind, clock, { ...lease, ttlSeconds: 1_810 })).toBeUndefined();
});

const ttlMs = 7_200_000;
const calls: Record<string, (lockd: LockdClient, key: string) => Promise<unknown>> = {
  acquire: (lockd, key) => lockd.acquire({ key, owner: "w", ttlMs }),
  keepAlive: (lockd, key) => lockd.withLease(key, (lease) => lease.keepAlive({ ttlMs })),
  dequeue: async (lockd, queue) => {
    await lockd.enqueue(queue, "x");
    await lockd.dequeue(queue, { owner: "w", visibilityMs: ttlMs });
  },
};

test.each(Object.entries(calls))(
  "%s warns once, and not if maxTtlMs is raised",
  async (_, call) => {
    const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
    for (const maxTtlMs of [undefined, ttlMs]) {
      const lockd = await openLockd({ store: "mem://", maxTtlMs });
      onTestFinished(() => lockd.close());
      for (const name of ["a", "b"]) await call(lockd, name);
    }
    expect(warn.mock.calls).toEqual([[expect.stringContaining("not 7200 s"), "LockdWarning"]]);
  },
);
