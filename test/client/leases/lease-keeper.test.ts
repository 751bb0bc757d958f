/** What keeps a lease alive: when it renews, and what a renewal that fails means. */
import { describe, expect, test } from "vitest";
import { apiErrorOf, LeaseLostError, LockdTransportError } from "../../../src/api/errors.ts";
import {
  heldSince,
  type KeeperOptions,
  LeaseKeeper,
} from "../../../src/client/leases/lease-keeper.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { advancing, leaseExpired, sessionFixture } from "./session-fixture.ts";

const away = new LockdTransportError("transport", "connection refused");

/** A lease whose renewals succeed or fail as the test says. */
function keeperFixture(
  ttlMs: number,
  respond: (limitMs: number) => Promise<unknown> = async () => {},
  overrides: Partial<KeeperOptions> = {},
) {
  const clock = new ManualClock();
  const startMs = clock.monotonicMs();
  const triedAt: number[] = [];
  const losses: { readonly atMs: number; readonly error: unknown }[] = [];
  const keeper = new LeaseKeeper({
    ...overrides,
    clock,
    hold: heldSince(startMs, ttlMs),
    what: "the lease of k",
    renew: async (limitMs) => {
      const sentAt = clock.monotonicMs();
      triedAt.push(sentAt - startMs);
      await respond(limitMs);
      return heldSince(sentAt, ttlMs);
    },
    lost: (error) => losses.push({ atMs: clock.monotonicMs() - startMs, error }),
  });
  return { clock, keeper, triedAt, losses };
}

describe("renewals", () => {
  test.each([1_000, 2_000, 3_000, 30_000])("a lease of %i ms is kept alive", async (ttlMs) => {
    const { clock, keeper, triedAt, losses } = keeperFixture(ttlMs);
    keeper.start();
    await clock.advance(ttlMs * 10);
    expect(losses).toEqual([]);
    expect(triedAt[0]).toBeLessThanOrEqual(ttlMs / 2);
    expect(triedAt.length).toBeGreaterThanOrEqual(18);
  });

  test.each([400, 800])("a lease of 3 s is kept where a round trip takes %i ms", async (tripMs) => {
    const { clock, keeper, losses } = keeperFixture(3_000, async (limitMs) => {
      await new Promise<void>((resolve) => clock.schedule(Math.min(tripMs, limitMs), resolve));
      if (limitMs < tripMs) throw away;
    });
    keeper.renewed(heldSince(clock.monotonicMs() - tripMs, 3_000));
    keeper.start();
    await clock.advance(30_000);
    expect(losses).toEqual([]);
  });

  test("one that fails is tried again, and the lease goes on", async () => {
    let failures = 5;
    const { clock, keeper, losses } = keeperFixture(30_000, async () => {
      failures -= 1;
      if (failures >= 0) throw away;
    });
    keeper.start();
    await clock.advance(60_000);
    expect(losses).toEqual([]);
    expect(failures).toBeLessThan(0);
  });

  test("the loss is reported just before others can get the lease, not earlier", async () => {
    const { clock, keeper, triedAt, losses } = keeperFixture(30_000, async () => {
      throw away;
    });
    keeper.start();
    await clock.advance(60_000);
    expect(losses).toHaveLength(1);
    expect(losses[0]?.error).toBeInstanceOf(LeaseLostError);
    expect(losses[0]?.error).toMatchObject({ code: "lease_expired", cause: away });
    // A Go or 0.1.0 server ends it up to a second early.
    expect(losses[0]?.atMs).toBeGreaterThan(27_000);
    expect(losses[0]?.atMs).toBeLessThan(29_000);
    expect(triedAt.length).toBeGreaterThan(10);
  });

  test("one without a response times out, and another is tried", async () => {
    const limits: number[] = [];
    const { clock, keeper, losses } = keeperFixture(8_000, async (limitMs) => {
      limits.push(limitMs);
      if (limits.length > 1) return;
      await new Promise((resolve) => clock.schedule(limitMs, () => resolve(undefined)));
      throw away;
    });
    keeper.start();
    await clock.advance(8_000);
    expect(limits.length).toBeGreaterThan(1);
    expect(losses).toEqual([]);
  });

  test("one that finds the lease gone reports the loss at once", async () => {
    const { clock, keeper, triedAt, losses } = keeperFixture(30_000, async () => {
      throw leaseExpired;
    });
    keeper.start();
    await clock.advance(60_000);
    expect(losses).toEqual([{ atMs: 15_000, error: leaseExpired }]);
    expect(triedAt).toHaveLength(1);
    const forbidden = apiErrorOf("namespace_forbidden", "no", { status: 403 });
    const other = keeperFixture(30_000, async () => {
      throw forbidden;
    });
    other.keeper.start();
    await other.clock.advance(20_000);
    expect(other.losses).toEqual([]);
  });

  test("a renewal by hand counts, also one that makes the lease shorter", async () => {
    const { clock, keeper, triedAt } = keeperFixture(30_000);
    keeper.start();
    await clock.advance(5_000);
    keeper.renewed(heldSince(clock.monotonicMs(), 2_000));
    await clock.advance(1_000);
    expect(triedAt).toHaveLength(1);
  });

  test("renewNow() causes exactly one immediate renewal", async () => {
    const { clock, keeper, triedAt } = keeperFixture(30_000);
    keeper.start();
    await clock.advance(2_000);
    keeper.renewNow();
    keeper.renewNow();
    await clock.advance(10_000);
    expect(triedAt).toEqual([2_000]);
  });

  test("an endless keeper retries past the deadline until the lease is gone", async () => {
    let refusal: Error = away;
    const refuse = async () => {
      throw refusal;
    };
    const { clock, keeper, losses } = keeperFixture(9_000, refuse, {
      isEndless: true,
      renewFraction: 1 / 3,
    });
    keeper.start();
    await clock.advance(60_000);
    expect(losses).toEqual([]);
    refusal = leaseExpired;
    await clock.advance(1_000);
    expect(losses).toMatchObject([{ error: leaseExpired }]);
  });

  test("starting again during a renewal begins no second one beside it", async () => {
    const responses: (() => void)[] = [];
    const { clock, keeper, triedAt } = keeperFixture(20_000, () => {
      return new Promise((resolve) => responses.push(() => resolve(undefined)));
    });
    keeper.start();
    await clock.advance(10_000);
    const stopped = keeper.stop();
    keeper.start();
    await clock.advance(2_000);
    expect(triedAt).toHaveLength(1);
    responses[0]?.();
    await stopped;
    await clock.advance(8_000);
    expect(triedAt).toHaveLength(2);
    const over = keeper.stop();
    responses[1]?.();
    await over;
    await clock.advance(60_000);
    expect(triedAt).toHaveLength(2);
  });

  test("after letEnd nothing is renewed, but the expiry is reported", async () => {
    const { clock, keeper, triedAt, losses } = keeperFixture(8_000);
    keeper.start();
    await clock.advance(3_000);
    keeper.letEnd();
    await clock.advance(3_000);
    expect(losses).toEqual([]);
    await clock.advance(2_000);
    expect(losses).toHaveLength(1);
    expect(triedAt).toEqual([]);
    expect(clock.scheduled).toBe(0);
  });
});

describe("a process that was paused", () => {
  test("past the expiry, the lease is lost without a request", async () => {
    const { clock, keeper, triedAt, losses } = keeperFixture(30_000);
    keeper.start();
    await clock.sleep(3_600_000);
    expect(losses).toHaveLength(1);
    expect(triedAt).toEqual([]);
    expect(keeper.wasBlocked).toBe(false);
  });

  test("close to the expiry, one renewal is tried", async () => {
    const lucky = keeperFixture(30_000);
    lucky.keeper.start();
    await lucky.clock.sleep(29_500);
    expect(lucky.losses).toEqual([]);
    expect(lucky.triedAt).toEqual([29_500]);
    const late = keeperFixture(30_000, async () => {
      throw away;
    });
    late.keeper.start();
    await late.clock.sleep(29_500);
    expect(late.losses).toHaveLength(1);
    expect(late.triedAt).toHaveLength(1);
  });

  test("a blocked event loop is distinguished from a sleeping machine", async () => {
    const { clock, keeper, losses } = keeperFixture(2_000);
    keeper.start();
    clock.work(4_000);
    expect(keeper.wasBlocked).toBe(true);
    await clock.advance(0);
    expect(losses).toHaveLength(1);
    expect(keeper.wasBlocked).toBe(true);

    const saved = keeperFixture(2_000);
    saved.keeper.start();
    saved.clock.work(2_500);
    await saved.clock.advance(0);
    expect(saved.losses).toEqual([]);
    expect(saved.keeper.wasBlocked).toBe(false);
  });

  test.each([
    ["fails", 2_700, 800],
    ["is still awaited", 2_715, 10],
  ])("work is not blamed for a silent server whose renewal %s", async (how, idleMs, workMs) => {
    const silent = () => (how === "fails" ? Promise.reject(away) : new Promise(() => {}));
    const { clock, keeper, losses } = keeperFixture(4_000, silent);
    keeper.start();
    await clock.advance(idleMs);
    clock.work(workMs);
    await clock.advance(100);
    expect([losses.length, keeper.wasBlocked]).toEqual([1, false]);
  });

  test("a program that worked before the machine slept is not blamed", async () => {
    const { clock, keeper, losses } = keeperFixture(30_000);
    keeper.start();
    clock.work(12_000);
    await clock.sleep(23_000);
    expect([losses.length, keeper.wasBlocked]).toEqual([1, false]);
  });

  test("a response that arrived during the pause is read first", async () => {
    const { clock, keeper, losses } = keeperFixture(2_000, async () => {
      await new Promise((resolve) => clock.schedule(1, () => resolve(undefined)));
    });
    keeper.start();
    await clock.advance(430);
    clock.work(1_500);
    await clock.advance(100);
    expect(losses).toEqual([]);
  });
});

test("a session of 3 s outlasts a slow start: handshakes, then a second connection", async () => {
  const { client, lockd, clock } = sessionFixture();
  for (const verb of ["acquire", "keepAlive"] as const) {
    lockd.next(verb, async (_probed, through) => {
      await new Promise<void>((resolve) => clock.schedule(800, resolve));
      const response = await through();
      await new Promise<void>((resolve) => clock.schedule(200, resolve));
      return response;
    });
  }
  const acquiring = client.acquire({ key: "k", owner: "w", ttlMs: 3_000, autoKeepAlive: true });
  const session = await advancing(clock, acquiring, 100);
  await clock.advance(10_000);
  expect(session.signal.aborted).toBe(false);
});
