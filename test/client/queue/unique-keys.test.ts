/** Unique keys in the library. */
import { expect, test } from "vitest";
import type { LockdClient } from "../../../src/client/types.ts";
import { queueFixture } from "./queue-fixture.ts";

const options = { unique: "k", replace: true };

test("the enqueues of one turn replace each other in their order", async () => {
  const { client, verbs } = queueFixture();
  const results = await Promise.all([..."abc"].map((text) => client.enqueue("q", text, options)));
  expect(verbs()).toBe("enqueueMany");
  expect(results.map(({ replaced }) => replaced)).toEqual([undefined, true, true]);
  const message = await client.dequeue("q", { owner: "w" });
  expect(await message?.payload.text()).toBe("c");
});

test("enqueueMany fits its batches into one write, and takes no key for all", async () => {
  const { client } = queueFixture();
  const messages = Array.from({ length: 200 }, (_, at) => ({ payload: "x", unique: `${at}` }));
  await client.enqueueMany("q", messages);
  const again = await client.enqueueMany("q", messages, { replace: true, group: "g" });
  expect(again).toHaveLength(200);
  await expect(client.enqueueMany("q", messages, options)).rejects.toThrow(/its own unique key/);
});

test("a redrive handles the other letters, and then names those that it skipped", async () => {
  const { client } = queueFixture();
  for (const unique of ["taken", "free"]) {
    await client.enqueue("q", "x", { unique, maxAttempts: 1 });
    await (await client.dequeue("q", { owner: "w" }))?.nack();
  }
  await client.enqueue("q", "x", { unique: "taken" });
  await expect(client.queues.redrive("q", { all: true })).rejects.toMatchObject({
    code: "unique_key_taken",
    detail: expect.stringMatching(/^skipped 1 dead letter of q: \S+ \(unique key "taken"/),
  });
  expect(await Array.fromAsync(client.queues.deadLetters("q"))).toMatchObject([
    { unique: "taken" },
  ]);
});

/** Leaves a dead letter whose unique key a newer message has. */
async function buryAndTake(client: LockdClient, unique: string): Promise<string> {
  const { messageId } = await client.enqueue("q", "x", { unique, maxAttempts: 1 });
  await (await client.dequeue("q", { owner: "w" }))?.nack();
  await client.enqueue("q", "x", { unique, delayMs: 60_000 });
  return messageId;
}

test("a redrive names both the unreadable letters and those that it skipped", async () => {
  const { client, damage } = queueFixture();
  const unreadable = await buryAndTake(client, "a");
  const skipped = await buryAndTake(client, "b");
  damage(`x/default/q/${unreadable}`);
  await expect(client.queues.redrive("q", { all: true })).rejects.toMatchObject({
    code: "store_corrupt",
    detail: expect.stringMatching(`${unreadable} .*; skipped 1 dead letter of q: ${skipped} `),
  });
});

test.each([
  [20, /"k19" is taken by message \S+\)$/],
  [21, /"k19" is taken by message \S+\); 1 more$/],
])("of %i skipped letters, twenty are named and any others counted", async (count, end) => {
  const { client } = queueFixture();
  for (let at = 0; at < count; at += 1) await buryAndTake(client, `k${at}`);
  await expect(client.queues.redrive("q", { all: true })).rejects.toThrow(end);
});
