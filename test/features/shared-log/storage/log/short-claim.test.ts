import { expect, test } from "vitest";
import { TimedLog } from "./timed-log.ts";

test("a claim of 1 s is renewed four times a second", async () => {
  const log = new TimedLog();
  await log.run(() => log.owner(1_000));
  expect((await log.measure(() => log.scheduler.sleep(10_100))).frames).toBe(40);
});

test.each([
  { stallMs: 9_000, isEnded: false },
  { stallMs: 11_000, isEnded: true },
])("its owner serves no reads in a stall of $stallMs ms", async ({ stallMs, isEnded }) => {
  const log = new TimedLog();
  const owner = await log.run(() => log.owner(1_000));
  const create = log.blobs.create.bind(log.blobs);
  const stall = log.scheduler.sleep(stallMs);
  log.blobs.create = (name, body) => stall.then(() => create(name, body));
  await log.run(() => log.scheduler.sleep(800));
  await expect(log.run(async () => owner.log.catchUp())).rejects.toMatchObject({ kind: "passive" });
  await log.run(() => log.scheduler.sleep(stallMs));
  expect(owner.log.ended.aborted).toBe(isEnded);
});
