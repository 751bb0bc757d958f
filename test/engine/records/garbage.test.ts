/** Unreferenced objects are deleted after a delay, without busy-looping on the clock. */
import { expect, test } from "vitest";
import { GarbageCollector } from "../../../src/engine/records/garbage.ts";
import type { Clock, Instant, Monotonic } from "../../../src/ports/clock.ts";
import { silentTelemetry } from "../../../src/ports/telemetry.ts";
import { settled } from "../../support/manual-clock.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";

test("a timer that fires slightly early does not cause a busy loop", async () => {
  let nowMs = 0;
  const timers: (() => void)[] = [];
  const clock: Clock = {
    wallMs: () => nowMs as Instant,
    monotonicMs: () => nowMs as Monotonic,
    schedule: (delayMs, run) => {
      timers.push(() => {
        nowMs += delayMs * 0.999_999;
        run();
      });
      return { cancel: () => {} };
    },
  };
  const store = new ScriptedStore();
  store.streams.set("b/old", new Uint8Array(1));
  new GarbageCollector({ store, clock, telemetry: silentTelemetry }).discard(["b/old"]);
  let fired = 0;
  for (let next = timers.shift(); next !== undefined && fired < 100; next = timers.shift()) {
    fired += 1;
    next();
    await settled();
  }
  expect(store.streams.size).toBe(0);
  expect(fired).toBe(2);
});
