/** `limitMs`: a handler that takes too long fails. */
import { once } from "node:events";
import { expect, test } from "vitest";
import { LockdTimeoutError } from "../../../src/api/errors.ts";
import { startConsumers } from "../../../src/client/consumers/consumer-group.ts";
import type { ConsumerConfig } from "../../../src/client/consumers/consumer-types.ts";
import { peek, queueFixture } from "./queue-fixture.ts";

const forever = () => new Promise<never>(() => {});

async function consuming(config: Omit<ConsumerConfig, "queue">) {
  const fixture = queueFixture();
  await fixture.client.enqueue("q", "slow");
  const errors: unknown[] = [];
  const onError = ({ error }: { error: unknown }) => void errors.push(error);
  const group = startConsumers(fixture.client, [
    { queue: "q", limitMs: 60_000, onError, ...config },
  ]);
  return { ...fixture, errors, group };
}

test.for<[string, ConsumerConfig["handler"]]>([
  ["returns", async ({ signal }) => void (await once(signal, "abort"))],
  ["throws", ({ signal }) => once(signal, "abort").then(() => Promise.reject(new Error("other")))],
])("a handler that %s when its signal aborts has failed", async ([, handler]) => {
  const { clock, requests, errors } = await consuming({ handler });
  await clock.advance(59_999);
  expect(requests("nack")).toEqual([]);
  await clock.advance(1);
  const lastError = { message: expect.stringContaining("took more than 60000 ms") };
  expect(requests("nack")).toMatchObject([{ lastError }]);
  expect([requests("ackMany"), errors]).toEqual([[], [expect.any(LockdTimeoutError)]]);
});

test("a handler that ignores its signal is abandoned, and the worker goes on", async () => {
  const late = Promise.withResolvers<void>();
  let lateAck: Promise<unknown> | undefined;
  const { client, clock, requests, group } = await consuming({
    subscribe: { visibilityMs: 2_000 },
    handler: async ({ message }) => {
      if ((await message.payload.text()) !== "slow") return;
      lateAck = late.promise.then(() => message.ack());
      await lateAck;
    },
  });
  await client.enqueue("q", "quick");
  await clock.advance(64_999);
  expect([requests("nack"), await peek(client, "q")]).toMatchObject([[], { text: "quick" }]);
  await clock.advance(1);
  expect(requests("ackMany")).toHaveLength(1);
  late.resolve();
  await expect(lateAck).rejects.toMatchObject({ code: "message_settled" });
  await group.stop();
  await clock.advance(15_000);
  expect(await peek(client, "q")).toMatchObject({ text: "slow", failureAttempts: 1 });
});

test("each message has the whole limit", async () => {
  const { client, clock, requests } = await consuming({
    handler: () => new Promise<void>((resolve) => clock.schedule(59_000, resolve)),
  });
  await client.enqueue("q", "second");
  await clock.advance(120_000);
  expect([requests("ackMany").length, requests("nack")]).toEqual([2, []]);
});

test("a stop before the limit counts no failure", async () => {
  const { client, clock, group } = await consuming({ handler: forever });
  await clock.advance(59_000);
  await Promise.all([group.stop(), clock.advance(5_000)]);
  expect(await peek(client, "q")).toMatchObject({ failureAttempts: 0 });
});

test("subscribe with a handler nacks, and fails with the timeout", async () => {
  const { client, clock } = queueFixture();
  await client.enqueue("q", "slow");
  const running = client.subscribe("q", { owner: "w", limitMs: 1_000, onCloseDelayMs: 0 }, forever);
  await Promise.all([expect(running).rejects.toThrow(LockdTimeoutError), clock.advance(6_000)]);
  expect(await peek(client, "q")).toMatchObject({ failureAttempts: 1 });
});

test.for([0, -1, "10m"])("the limit %j is refused at the start", (limitMs) => {
  const config = { queue: "q", handler: forever, limitMs: limitMs as number };
  expect(() => startConsumers(queueFixture().client, [config])).toThrow(/limitMs must be a number/);
});
