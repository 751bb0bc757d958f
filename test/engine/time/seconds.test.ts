import { expect, test } from "vitest";
import { expiryOf, requestedTtl } from "../../../src/engine/time/seconds.ts";
import { testEngine } from "../../support/test-engine.ts";

test.each([
  { nowMs: 10_000, ttlMs: 2_000, exact: false, endMs: 12_000 },
  { nowMs: 10_001, ttlMs: 2_000, exact: false, endMs: 13_000 },
  { nowMs: 10_000, ttlMs: 1_500, exact: false, endMs: 12_000 },
  { nowMs: 10_300, ttlMs: 1_001, exact: true, endMs: 11_301 },
])("$ttlMs ms from $nowMs end at $endMs (exact: $exact)", ({ nowMs, ttlMs, exact, endMs }) => {
  expect(expiryOf(nowMs, requestedTtl(ttlMs, exact))).toBe(endMs);
});

test("an extension whose milliseconds overflow leaves a readable message", async () => {
  const { engine, store } = testEngine();
  await engine.queues.enqueue({ queue: "q" }, Buffer.from("x"));
  const [delivery] = await engine.queues.dequeue({ queue: "q", owner: "w", waitSeconds: -1 });
  if (delivery === undefined) throw new Error("a dequeue returns a delivery or throws");
  const extended = await engine.queues.extend({ ...delivery, extendBySeconds: 1e308 });
  expect(extended.leaseExpiresAtUnix).toBe(9_007_199_254_740);
  const restarted = testEngine({ store }).engine;
  await expect(restarted.queues.ack(delivery)).resolves.toMatchObject({ acked: true });
});
