/** Workers ack in batches, and by themselves when a batch fails. */
import { expect, onTestFinished, test } from "vitest";
import { LockdTransportError } from "../../../src/api/errors.ts";
import { startConsumers } from "../../../src/client/consumers/consumer-group.ts";
import { advanceUntil, queueFixture } from "../queue/queue-fixture.ts";

async function backlog(count: number) {
  const fixture = queueFixture();
  const all = Array.from({ length: count }, (_, at) => String(at));
  await fixture.client.enqueueMany(
    "q",
    all.map((payload) => ({ payload })),
  );
  const seen: string[] = [];
  const errors: unknown[] = [];
  const start = (workers: number): void => {
    const group = startConsumers(fixture.client, [
      {
        queue: "q",
        workers,
        onError: ({ error }) => void errors.push(error),
        handler: async ({ message }) => void seen.push(await message.payload.text()),
      },
    ]);
    onTestFinished(() => group.stop());
  };
  return { ...fixture, all, seen, errors, start };
}

test("more workers than a batch holds share few calls, and get each message once", async () => {
  const q = await backlog(400);
  q.start(100);
  await advanceUntil(q, () => q.seen.length === 400);
  expect([q.seen.sort(), q.requests("ack"), q.errors]).toEqual([q.all.sort(), [], []]);
  expect(q.requests("ackMany").length).toBeLessThan(40);
});

test("after a lost response the worker goes on, and the lost message comes again", async () => {
  const q = await backlog(3);
  q.lose("ackMany", new LockdTransportError("transport", "cut", { outcomeUnknown: true }));
  q.start(1);
  await advanceUntil(q, () => q.seen.length === 2, 1);
  await advanceUntil(q, () => q.seen.length === 3, 1_000);
  expect([q.seen, q.errors]).toEqual([["0", "2", "1"], []]);
});
