/** How long a lease is relied on, over a slow connection and when the server caps its time. */
import { expect, test, vi } from "vitest";
import {
  leaseTiming,
  RunClock,
  renewForStart,
  termAt,
} from "../../../src/runner/fencing/deadlines.ts";
import { LeaseSet } from "../../../src/runner/run/lease-set.ts";
import { ProbedLockd, type Verb } from "../../support/probed-lockd.ts";
import { testEngine } from "../../support/test-engine.ts";
import { grantOf } from "./grants.ts";

interface Link {
  /** Milliseconds into a second when the first request is sent. */
  readonly offsetMs: number;
  /** Milliseconds each way. */
  readonly delayMs: number;
  readonly maxTtlSeconds?: number;
}

/** Takes a lease over this connection, and measures by how much it was ever overestimated. */
async function over({ offsetMs, delayMs, maxTtlSeconds = 1800 }: Link, ttlSeconds: number) {
  const { engine, clock } = testEngine({ maxTtlSeconds });
  const lockd = new ProbedLockd(engine);
  const slow = (verb: Verb) =>
    lockd.next(verb, async (_probed, through) => {
      await clock.advance(delayMs);
      const response = await through();
      await clock.advance(delayMs);
      return response;
    });
  await clock.advance(offsetMs);
  const steadyMs = () => clock.monotonicMs();
  // Hours ahead: what this machine's clock says must not count.
  const wallMs = () => clock.wallMs() + 7_200_000;
  const runClock = new RunClock({ steadyMs, bootMs: undefined, wallMs });
  const sentAt = runClock.nowMs();
  slow("acquire");
  const lease = await lockd.acquire({ key: "k", owner: "w", ttlSeconds, blockSeconds: -1 });
  const leases = new LeaseSet(runClock, leaseTiming(ttlSeconds, undefined));
  leases.add(grantOf({ lockd, clock: runClock }, lease, sentAt));
  const { signal } = new AbortController();
  slow("status");
  for (let time = 0; time < 5; time += 1) slow("keepAlive");
  await leases.measureTtl(signal);
  const tooLongMs = async (): Promise<number> => {
    const { remainingMs = 0 } = await engine.status({ key: "k" });
    return leases.hold.sureUntil - (runClock.nowMs() + remainingMs);
  };
  const excess = [await tooLongMs()];
  await renewForStart(leases, runClock, signal);
  const roomMs = termAt(leases.hold, leases.timing) - runClock.nowMs();
  excess.push(await tooLongMs());
  for (let time = 0; time < 3; time += 1) {
    await clock.advance(500);
    slow("keepAlive");
    await leases.renew(signal);
    excess.push(await tooLongMs());
  }
  return { timing: leases.timing, roomMs, tooLongMs: Math.max(...excess) };
}

const offsets = Array.from({ length: 20 }, (_, at) => at * 50 + 7);

test.each([3, 30])("a grant of %is counts in full, however slow the connection is", async (ttl) => {
  for (const delayMs of [0, 1, 150, 400]) {
    for (const offsetMs of offsets) {
      const { timing, tooLongMs } = await over({ offsetMs, delayMs }, ttl);
      expect([delayMs, offsetMs, timing.ttlSeconds]).toEqual([delayMs, offsetMs, ttl]);
      expect(tooLongMs).toBeLessThanOrEqual(0);
    }
  }
});

test.each([1, 150, 400])(
  "at %i ms each way a command starts with room to renew",
  async (delayMs) => {
    for (const offsetMs of offsets) {
      const { roomMs } = await over({ offsetMs, delayMs }, 3);
      expect(roomMs).toBeGreaterThanOrEqual(Math.max(700, 6 * delayMs));
      // The longer renewals of a slow line are not relied on where the server cuts them.
      const capped = await over({ offsetMs, delayMs, maxTtlSeconds: 3 }, 3);
      expect(capped.tooLongMs).toBeLessThanOrEqual(0);
    }
  },
);

test("a server that grants less is noticed, and never relied on for longer", async () => {
  for (const offsetMs of offsets) {
    const near = await over({ offsetMs, delayMs: 1, maxTtlSeconds: 10 }, 30);
    expect(near.timing.ttlSeconds).toBe(10);
    for (const delayMs of [1, 150, 900]) {
      const { tooLongMs } = await over({ offsetMs, delayMs, maxTtlSeconds: 29 }, 30);
      expect(tooLongMs).toBeLessThanOrEqual(0);
    }
  }
});

test.for([
  { waitMs: 5_000, maxTtlSeconds: 30, renewals: 0 },
  { waitMs: 5_000, maxTtlSeconds: 26, renewals: 1 },
  { waitMs: 11_000, maxTtlSeconds: 30, renewals: 1 },
])("a grant of $maxTtlSeconds s after $waitMs ms is renewed $renewals times", async (overrides) => {
  const { waitMs, maxTtlSeconds, renewals } = overrides;
  const { engine, clock } = testEngine({ maxTtlSeconds });
  const runClock = new RunClock({ steadyMs: () => clock.monotonicMs(), bootMs: undefined });
  const sentAt = runClock.nowMs();
  await clock.advance(waitMs);
  const lease = await engine.acquire({ key: "k", owner: "w", ttlSeconds: 30, blockSeconds: -1 });
  const keepAlive = vi.fn(engine.keepAlive.bind(engine));
  const lockd = { keepAlive, status: engine.status.bind(engine) };
  const leases = new LeaseSet(runClock, leaseTiming(30, undefined));
  leases.add(grantOf({ lockd, clock: runClock }, lease, sentAt));
  await leases.measureTtl(new AbortController().signal);
  expect(keepAlive).toHaveBeenCalledTimes(renewals);
  expect(leases.timing.ttlSeconds).toBe(maxTtlSeconds);
  const { remainingMs = 0 } = await engine.status({ key: "k" });
  expect(leases.hold.sureUntil - runClock.nowMs()).toBeLessThanOrEqual(remainingMs);
  expect(leases.hold.sureUntil - runClock.nowMs()).toBeGreaterThan(20_000);
});

test.for(["given up", "sent again"])("a late renewal, %s, undercuts no longer one", async (how) => {
  const { engine, clock } = testEngine({});
  const lockd = new ProbedLockd(engine);
  const runClock = new RunClock({ steadyMs: () => clock.monotonicMs(), bootMs: undefined });
  const leases = new LeaseSet(runClock, leaseTiming(3, undefined));
  const lease = await engine.acquire({ key: "k", owner: "w", ttlSeconds: 3, blockSeconds: -1 });
  leases.add(grantOf({ lockd, clock: runClock }, lease, runClock.nowMs()));
  const { signal } = new AbortController();
  await leases.measureTtl(signal);
  let arrive = async (): Promise<unknown> => undefined;
  lockd.next("keepAlive", async ({ call }, through) => {
    arrive = through;
    if (how === "given up") throw new Error("no response");
    call.onLostResponse?.();
    return await through();
  });
  if (how === "given up") await expect(leases.renew(signal)).rejects.toThrow("no response");
  else await leases.renew(signal);
  for (let time = 0; time < 2; time += 1) {
    lockd.next("keepAlive", (_probed, through) => through().finally(() => clock.advance(900)));
    await leases.renew(signal);
  }
  await arrive();
  const { remainingMs = 0 } = await engine.status({ key: "k" });
  expect(leases.hold.sureUntil - runClock.nowMs()).toBeLessThanOrEqual(remainingMs);
});
