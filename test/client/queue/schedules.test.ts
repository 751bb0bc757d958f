import { expect, test } from "vitest";
import { queueFixture } from "./queue-fixture.ts";

const nightly = { cron: "0 3 * * *", queue: "reports" };

test("a program adds, lists and removes a schedule; an object is sent as JSON", async () => {
  const { schedules } = queueFixture().client;
  const { outcome, ...added } = await schedules.add("n", { ...nightly, payload: { a: 1 } });
  expect(outcome).toBe("created");
  expect(added).toMatchObject({ payload: '{"a":1}', payloadContentType: "application/json" });
  expect(added.nextAt.toISOString()).toMatch(/T03:00:00/);
  expect(await Array.fromAsync(schedules.list())).toEqual([added]);
  expect(await Array.fromAsync(schedules.list({ namespace: "other" }))).toEqual([]);
  expect([await schedules.remove("n"), await schedules.remove("n")]).toEqual([true, false]);
});

test("a program runs a schedule now, and sees that job as its last", async () => {
  const { schedules } = queueFixture().client;
  const options = { group: "g", attributes: { a: 1 }, ttlMs: 1_500, noOverlap: true };
  expect(await schedules.add("n", { ...nightly, ...options })).toMatchObject(options);
  const { messageId } = await schedules.run("n");
  expect(await Array.fromAsync(schedules.list())).toMatchObject([
    { lastAt: expect.any(Date), lastMessageId: messageId, lastState: "ready" },
  ]);
});

test.each([
  [{ ttlMs: -1 }, "ttlMs"],
  [{ attributes: [1] as never }, "attributes must be a plain object"],
  [{ payload: Buffer.from("x") }, "payload must be a string"],
  [{ payload: { id: 1n } }, "has no JSON form"],
  [{ timezone: "Europe/Berlin" }, "did you mean timeZone"],
  [{ tz: "Europe/Berlin" }, "the options are cron, timeZone"],
])("%o is refused", async (options, text) => {
  const { schedules } = queueFixture().client;
  await expect(schedules.add("n", { ...nightly, ...options })).rejects.toThrow(text);
});
