/** A lease under the real timers, which stand still while the machine sleeps. */
import { expect, onTestFinished, test, vi } from "vitest";
import { LeaseLostError } from "../../../src/api/errors.ts";
import { SystemClock } from "../../../src/platform/clock.ts";
import { LeaseClock } from "../../../src/platform/lease-clock.ts";
import { request, sessionFixture } from "./session-fixture.ts";

test.each([0, 999, 14_500])(
  "the signal aborts a second after a long sleep that began at %i ms",
  async (beganMs) => {
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "Date"], now: 0 });
    onTestFinished(() => void vi.useRealTimers());
    let sleptMs = 0;
    const withSleep = (): number => Date.now() + sleptMs;
    const raw = { steadyMs: () => Date.now(), bootMs: withSleep, wallMs: withSleep };
    const { client } = sessionFixture({ clock: new SystemClock(new LeaseClock(raw)) });
    const { signal } = await client.acquire({ ...request, autoKeepAlive: true });
    await vi.advanceTimersByTimeAsync(beganMs);
    expect(signal.aborted).toBe(false);
    sleptMs = 3_600_000;
    await vi.advanceTimersByTimeAsync(1_001);
    expect(signal.reason).toBeInstanceOf(LeaseLostError);
  },
);
