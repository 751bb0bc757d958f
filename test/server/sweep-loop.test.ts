/** A server sweeps whether or not it is ever idle. */
import { expect, test } from "vitest";
import { silentTelemetry } from "../../src/ports/telemetry.ts";
import { sweepLoop } from "../../src/server/node/sweep-loop.ts";
import { meterTotal } from "../support/recording-meter.ts";
import { testEngine } from "../support/test-engine.ts";

const intervalMs = 300_000;

test.each([
  ["a busy server finishes the pass", { idleMs: 0, opsMax: 100 }, { keys: 0, idleRuns: 0 }],
  ["a quiet one makes one run", { idleMs: intervalMs, opsMax: 100 }, { keys: 901, idleRuns: 1 }],
  ["one that was busy goes on after it", { idleMs: 60_000, opsMax: 100 }, { keys: 0, idleRuns: 1 }],
  [
    "without operations keys still expire",
    { idleMs: intervalMs, opsMax: 0 },
    { keys: 0, idleRuns: 0 },
  ],
])("%s", async (_name, { idleMs, opsMax }, expected) => {
  const { engine, store, clock } = testEngine();
  await engine.queues.enqueue({ queue: "q", dedupeKey: "k", dedupeWindowSeconds: 1 }, Buffer.of(1));
  const keys = () => [...store.objects].filter(([name]) => name.startsWith("d/"));
  for (const [name, stored] of keys()) {
    for (let at = 1; at < 1_000; at += 1) store.objects.set(name + at, stored);
  }
  const ended = new AbortController();
  const loop = sweepLoop(
    {
      sweep: { intervalMs, idleMsMin: 1_000, opsMax, runtimeMsMax: 30_000 },
      ownership: { served: { engine, isRestoring: () => false } },
      clock,
      telemetry: silentTelemetry,
      idleMs: () => idleMs,
    },
    ended.signal,
  );
  await clock.advance(intervalMs);
  // Calls get their turn between two runs.
  expect(keys().length).toBeGreaterThan(700);
  for (let step = 0; step < 20; step += 1) await clock.advance(1);
  const idleRuns = meterTotal(engine, "sweeper.idle.run", "budget_ops");
  expect({ keys: keys().length, idleRuns }).toEqual(expected);
  ended.abort();
  await loop;
  await engine.close();
});
