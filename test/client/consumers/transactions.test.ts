/** Consumers with `transaction: true`, and a rollback after `tx.dequeue`. */
import { expect, onTestFinished, test, vi } from "vitest";
import { failure } from "../../../src/api/errors.ts";
import { internalsOf } from "../../../src/client/client.ts";
import {
  PermanentError,
  type QueueMessage,
  startConsumers,
  type TransactionalConsumerConfig,
} from "../../../src/index.ts";
import { all, queueFixture } from "../queue/queue-fixture.ts";

type Handler = TransactionalConsumerConfig["handler"];

/** One job whose handler changes a key, sends a message, and then does `last`. */
async function running(last: Handler, config: Partial<TransactionalConsumerConfig> = {}) {
  const fixture = queueFixture();
  const { client, clock } = fixture;
  await client.queues.setKeep("q", 3_600_000);
  const { messageId } = await client.enqueue("q", "job", { maxAttempts: 3 });
  const fromMs = clock.wallMs();
  const starts: number[] = [];
  const errors: unknown[] = [];
  const handler: Handler = async (context) => {
    starts.push(Math.floor((clock.wallMs() - fromMs) / 1_000));
    const count = await context.tx.acquire("count");
    await count.save({ n: (await count.loadOr({ n: 0 })).n + 1 });
    await context.tx.enqueue("next", "x");
    await new Promise<void>((resolve) => clock.schedule(1, resolve));
    return await last(context);
  };
  const onError = ({ error }: { error: unknown }) => void errors.push(error);
  const group = startConsumers(client, [
    { queue: "q", transaction: true, retryDelayMs: 2_000, handler, onError, ...config },
  ]);
  onTestFinished(() => group.stop());
  await clock.advance(0);
  const effects = async () => ({
    count: (await client.loadOr("count", { n: 0 })).n,
    sent: (await all(client.queues.peek("next"))).length,
  });
  const job = () => client.queues.show("q", messageId, { finished: true });
  return { ...fixture, group, messageId, starts, errors, effects, job };
}

const none = { count: 0, sent: 0 };
const once = { count: 1, sent: 1 };

test("keys, messages and the result commit with the ack, once", async () => {
  const { clock, effects, job, starts } = await running(({ attempt }) => {
    if (attempt === 1) throw new Error("down");
    return { ok: true };
  });
  expect(await effects()).toEqual(none);
  await clock.advance(10_000);
  expect([starts, await effects()]).toEqual([[0, 2], once]);
  expect(await job()).toMatchObject({ state: "done", result: { ok: true } });
});

test.each([
  [new Error("down"), [0, 2, 4], "max_attempts_exceeded"],
  [new PermanentError("down"), [0], "permanent_failure"],
])("%s counts as usual, and commits nothing", async (error, expected, reason) => {
  const { clock, effects, job, starts } = await running(() => Promise.reject(error));
  await clock.advance(60_000);
  expect([starts, await effects()]).toEqual([expected, none]);
  expect(await job()).toMatchObject({ lastError: { reason, previous: { message: "down" } } });
});

test("the handler's own ack is refused, and its defer rolls back without a failure", async () => {
  const { clock, effects, job, errors } = await running(({ message, attempt }) =>
    attempt === 1 ? message.ack() : message.defer({ delayMs: 600_000 }),
  );
  await clock.advance(10_000);
  expect(errors).toMatchObject([{ code: "invalid_option" }]);
  expect(await effects()).toEqual(none);
  expect(await job()).toMatchObject({ state: "delayed", attempts: 2, failureAttempts: 1 });
});

test("the ack of a further message of the transaction is refused too", async () => {
  const { clock, effects, job } = await running(async ({ client, tx }) => {
    await client.enqueue("other", "x");
    await ((await tx.dequeue("other")) as QueueMessage).ack();
  });
  await clock.advance(1_000);
  expect([await effects(), await job()]).toMatchObject([none, { failureAttempts: 1 }]);
});

test("a handler over its limit commits nothing, although it returns", async () => {
  const returnsAtAbort: Handler = ({ signal }) =>
    new Promise((resolve) => signal.addEventListener("abort", resolve));
  const { clock, effects, job } = await running(returnsAtAbort, { limitMs: 1_000 });
  await clock.advance(1_500);
  expect([await effects(), await job()]).toMatchObject([none, { failureAttempts: 1 }]);
});

test("a cancel rolls the transaction back, and the worker goes on", async () => {
  const { client, clock, effects, messageId, starts } = await running(() => {});
  await client.queues.cancel("q", messageId);
  await clock.advance(10_000);
  expect(await effects()).toEqual(none);
  await client.enqueue("q", "another");
  await clock.advance(10);
  expect([starts.length, await effects()]).toEqual([2, once]);
});

test("a commit that is refused counts as a failure, and the worker goes on", async () => {
  const { client, clock, effects, job, starts } = await running(() => {});
  const { transactions } = internalsOf(client, "test").lockd;
  vi.spyOn(transactions, "decide").mockRejectedValueOnce(failure("invalid_body", "too many"));
  await clock.advance(1_000);
  expect(await job()).toMatchObject({ failureAttempts: 1, lastError: { code: "invalid_body" } });
  await clock.advance(2_000);
  expect([starts, await effects()]).toEqual([[0, 2], once]);
});

test("a missing right at the commit ends the group, and counts no failure", async () => {
  const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  onTestFinished(() => warn.mockRestore());
  const { client, clock, group, effects, job } = await running(() => {});
  const { transactions } = internalsOf(client, "test").lockd;
  vi.spyOn(transactions, "decide").mockRejectedValue(failure("namespace_forbidden", "no"));
  await clock.advance(1_000);
  await expect(group.done).rejects.toMatchObject({ status: 403 });
  expect([await effects(), await job()]).toMatchObject([none, { attempts: 1, failureAttempts: 0 }]);
});

test("a handler that keeps losing a key fails, and its error is stored", async () => {
  const { clock, effects, job, starts } = await running(async ({ tx }) => {
    await tx.acquire({ key: "short", ttlMs: 2_000 });
    clock.work(5_000);
  });
  await clock.advance(600_000);
  expect([starts.length, await effects()]).toEqual([3, none]);
  expect(await job()).toMatchObject({ lastError: { previous: { code: "lease_expired" } } });
});

test("the reason for a dropped result commits too", async () => {
  vi.spyOn(process, "emitWarning").mockImplementationOnce(() => {});
  const { clock, job } = await running(() => 1n);
  await clock.advance(10);
  expect(await job()).toMatchObject({ droppedResult: expect.stringContaining("not JSON") });
});

test("a transaction cannot be settled manually", () => {
  const config = { queue: "q", transaction: true, settle: "manual", handler() {} };
  expect(() => startConsumers(queueFixture().client, [config as never])).toThrow("commit");
});

test("a rollback after tx.dequeue counts no failure, and warns once when it repeats", async () => {
  const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  onTestFinished(() => warn.mockRestore());
  const { client } = queueFixture();
  await client.enqueue("q", "job", { maxAttempts: 1 });
  const warnings: number[] = [];
  for (let run = 0; run < 3; run += 1) {
    const failing = client.transaction(async (tx) => {
      await tx.dequeue("q", { waitMs: 0 });
      throw new Error("down");
    });
    await expect(failing).rejects.toThrow("down");
    warnings.push(warn.mock.calls.length);
  }
  expect(warnings).toEqual([0, 1, 1]);
  expect(warn.mock.calls[0]?.[1]).toMatchObject({ code: "LOCKD_ROLLBACK_REPEATS" });
  expect(await all(client.queues.peek("q"))).toMatchObject([{ attempts: 3, failureAttempts: 0 }]);
});
