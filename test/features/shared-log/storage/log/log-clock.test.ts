import { expect, test } from "vitest";
import type { Store } from "../../../../../src/ports/store.ts";
import { TimedLog } from "./timed-log.ts";

const hourMs = 3_600_000;

function write(store: Store): Promise<unknown> {
  return store.apply([{ kind: "put", name: "a", bytes: Buffer.from("1"), when: { kind: "any" } }]);
}

test("a machine whose clock is right keeps its exact time", async () => {
  const log = new TimedLog();
  const store = await log.run(() => log.command());
  for (let round = 0; round < 100; round += 1) await log.run(() => write(store));
  expect(store.log.clock.wallMs()).toBe(Math.floor(log.trueMs));
});

test.each([-hourMs, -3_000, 3_000, hourMs])("one that is %d ms off is corrected", async (offMs) => {
  const log = new TimedLog();
  const store = await log.run(() => log.command(offMs));
  expect(Math.abs(store.log.clock.wallMs() - log.trueMs)).toBeLessThan(1_000);
});

test("time goes on when the store's clock is set back, also for those who come later", async () => {
  const log = new TimedLog();
  const first = await log.run(() => log.command());
  log.storeAheadMs = -hourMs;
  await log.run(() => write(first));
  await log.run(() => log.scheduler.sleep(60_000));
  const later = await log.run(() => log.command(-hourMs));
  expect(log.trueMs - first.log.clock.wallMs()).toBeLessThan(5);
  expect(log.trueMs - later.log.clock.wallMs()).toBeGreaterThanOrEqual(0);
  expect(log.trueMs - later.log.clock.wallMs()).toBeLessThan(2_000);
});

test("a log that is ahead of its store runs a little slower until they agree", async () => {
  const log = new TimedLog();
  const { clock } = (await log.run(() => log.owner())).log;
  log.storeAheadMs = -20_000;
  await log.run(() => log.scheduler.sleep(100_000));
  expect(log.trueMs - clock.wallMs()).toBeLessThan(1_100);
  await log.run(() => log.scheduler.sleep(hourMs));
  expect(Math.abs(log.trueMs + log.storeAheadMs - clock.wallMs())).toBeLessThan(1_100);
});
