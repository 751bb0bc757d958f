/** Operating a queue through the library. */
import { expect, test } from "vitest";
import { startConsumers } from "../../../src/client/consumers/consumer-group.ts";
import { advanceUntil, all, peek, queueFixture } from "./queue-fixture.ts";

test("peek, show, pause, setRate, purgeMessages and resume", async () => {
  const { client } = queueFixture();
  const { queues } = client;
  const { messageId } = await client.enqueue("q", "a", { group: "g" });
  await queues.pause("q");
  await queues.setRate("q", "100/m");
  expect(await peek(client, "q")).toBeNull();
  expect(await all(queues.list())).toMatchObject([{ paused: true, rate: "100/m", ready: 1 }]);
  expect(await all(queues.peek("q"))).toMatchObject([{ messageId, state: "ready", group: "g" }]);
  expect(Buffer.from((await queues.show("q", messageId)).payload).toString()).toBe("a");
  expect(await queues.purgeMessages("q", { dryRun: true })).toBe(1);
  expect(await queues.purgeMessages("q")).toBe(1);
  await expect(queues.show("q", messageId)).rejects.toMatchObject({ code: "message_not_found" });
  await client.enqueue("q", "b");
  await queues.resume("q");
  expect(await peek(client, "q")).toMatchObject({ text: "b" });
});

test("purgeMessages deletes the others, and then names an unreadable message", async () => {
  const { client, damage } = queueFixture();
  const [bad, good] = await client.enqueueMany("q", [{ payload: "a" }, { payload: "b" }]);
  damage(`m/default/q/${bad?.messageId}`);
  await expect(client.queues.purgeMessages("q")).rejects.toMatchObject({
    code: "store_corrupt",
    detail: expect.stringMatching(`^1 message of q cannot be read .*${bad?.messageId}`),
  });
  await expect(client.queues.show("q", good?.messageId ?? "")).rejects.toMatchObject({
    code: "message_not_found",
  });
});

test("a retry of all makes the others due, and then names an unreadable message", async () => {
  const { client, damage } = queueFixture();
  const [bad] = await client.enqueueMany("q", [{ payload: "a" }, { payload: "b" }]);
  const taken = await client.dequeueBatch("q", { owner: "w", pageSize: 2 });
  for (const message of taken) await message.nack({ delayMs: 60_000 });
  damage(`m/default/q/${bad?.messageId}`);
  await expect(client.queues.retry("q", { all: true })).rejects.toMatchObject({
    code: "store_corrupt",
    detail: expect.stringMatching(`^1 message of q cannot be read .*${bad?.messageId}`),
  });
  expect(await peek(client, "q")).toMatchObject({ text: "b" });
});

test("a cancel aborts a handler within 5 s, however long its lease is", async () => {
  const fixture = queueFixture();
  const { client } = fixture;
  const { messageId } = await client.enqueue("q", "hangs", { visibilityMs: 1_200_000 });
  await client.enqueue("q", "next");
  const seen: string[] = [];
  const group = startConsumers(client, [
    {
      queue: "q",
      onError: () => {},
      handler: async ({ message, signal }) => {
        seen.push(await message.payload.text());
        if (seen.length > 1) return;
        await new Promise((resolve) => signal.addEventListener("abort", resolve));
        seen.push("aborted");
      },
    },
  ]);
  await advanceUntil(fixture, () => seen.length === 1);
  expect(await client.queues.cancel("q", messageId)).toBe("in_flight");
  await fixture.clock.advance(5_000);
  expect(seen).toContain("aborted");
  await advanceUntil(fixture, () => seen.length === 3, 500);
  expect(seen).toEqual(["hangs", "aborted", "next"]);
  await group.stop();
});
