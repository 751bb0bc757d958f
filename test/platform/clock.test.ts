import { expect, test } from "vitest";
import { SystemClock } from "../../src/platform/clock.ts";
import { LeaseClock } from "../../src/platform/lease-clock.ts";

function machine() {
  const now = { steadyMs: 5_000, bootMs: 5_000, wallMs: 1_700_000_000_000, looks: 0 };
  const clock = new LeaseClock({
    steadyMs: () => now.steadyMs,
    bootMs: () => {
      now.looks += 1;
      return now.bootMs;
    },
    wallMs: () => now.wallMs,
  });
  const pass = (ms: number): void => {
    now.steadyMs += ms;
    now.bootMs += ms;
    now.wallMs += ms;
  };
  return { clock, now, pass };
}

test("the lease clock counts the time that the machine slept", () => {
  const { clock, now, pass } = machine();
  pass(100);
  now.bootMs += 3_600_000;
  now.wallMs += 3_600_000;
  expect(clock.nowMs()).toBe(3_605_100);
  pass(100);
  expect(clock.nowMs()).toBe(3_605_200);
});

test.each([86_400_000, -86_400_000])("a wall clock set by %i ms does not move it", (byMs) => {
  const { clock, now, pass } = machine();
  now.wallMs += byMs;
  pass(100);
  expect(clock.nowMs()).toBe(5_100);
});

test("the time since boot is read only when wall and steady clock diverge", () => {
  const { clock, now, pass } = machine();
  const { looks } = now;
  for (let look = 0; look < 100; look += 1) {
    pass(1_000);
    clock.nowMs();
  }
  expect(now.looks).toBe(looks);
});

test("a wall clock that never agrees with the steady clock cannot hold a reading up", () => {
  let wallMs = 0;
  const setEachTime = (): number => {
    wallMs += 1_000;
    return wallMs;
  };
  const clock = new LeaseClock({ steadyMs: () => 7, bootMs: () => 7, wallMs: setEachTime });
  expect(clock.nowMs()).toBe(7);
});

test("two clocks on one machine agree on the time and the boot", () => {
  const one = new SystemClock().read();
  const other = new SystemClock().read();
  expect(other.upMs - one.upMs).toBeLessThan(1_000);
  expect(other.upMs).toBeGreaterThanOrEqual(one.upMs);
  expect(other.boot).toBe(one.boot);
});

test("a scheduled call runs once, and not after it was cancelled", async () => {
  const clock = new SystemClock();
  const ran: string[] = [];
  await new Promise<void>((resolve) => {
    const cancelled = clock.schedule(1, () => ran.push("cancelled"));
    clock.schedule(5, () => ran.push("kept"));
    cancelled.cancel();
    // Scheduled calls do not keep the process alive; this timer does until they are due.
    setTimeout(resolve, 60);
  });
  expect(ran).toEqual(["kept"]);
});
