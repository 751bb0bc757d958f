/** Results of handlers, and waiting for jobs, through the library. */
import { expect, test } from "vitest";
import { LockdTransportError } from "../../../src/api/errors.ts";
import { startConsumers } from "../../../src/client/consumers/consumer-group.ts";
import type { Message } from "../../../src/client/queue/message.ts";
import { databaseFixture } from "../../features/sql/client/fixture.ts";
import { settled } from "../../support/manual-clock.ts";
import { advanceUntil, all, queueFixture } from "./queue-fixture.ts";

async function keeping(keepMs: number | "none" = 60_000) {
  const warnings: string[] = [];
  const warn = (_: string, fields?: Record<string, unknown>) => warnings.push(`${fields?.message}`);
  const fixture = queueFixture({ logger: { debug() {}, warn } });
  const { client } = fixture;
  await client.queues.setKeep("q", keepMs);
  const put = async (options = {}) => (await client.enqueue("q", "", options)).messageId;
  /** Runs one job for each value, which its handler returns. */
  const run = async (values: readonly unknown[], workers = 1) => {
    const ids = await Promise.all(values.map(() => put()));
    let left = ids.length;
    await using _group = startConsumers(client, [
      {
        queue: "q",
        workers,
        handler: ({ message }) => {
          left -= 1;
          return values[ids.indexOf(message.messageId)];
        },
      },
    ]);
    await advanceUntil(fixture, () => left === 0);
    return ids;
  };
  const results = (ids: readonly string[]) =>
    Promise.all(ids.map((id) => client.queues.wait("q", id)));
  return { ...fixture, warnings, put, run, results };
}

test("a handler's value is the result; large ones are acked outside the batches", async () => {
  const { client, run, results, requests, warnings } = await keeping();
  const values = [{ a: [1] }, null, 0, "", false, undefined, "x".repeat(60_000)];
  const ids = await run(values, 7);
  expect([await results(ids), warnings]).toEqual([values, []]);
  expect(requests("ack").map(({ messageId }) => messageId)).toEqual(ids.slice(-1));
  expect(await all(client.queues.list())).toMatchObject([{ keepMs: 60_000 }]);
  const shown = await client.queues.show("q", ids[1] ?? "", { finished: true });
  expect(shown).toMatchObject({ state: "done", result: null, finishedAt: expect.any(Date) });
  await expect(client.queues.show("q", ids[1] ?? "")).rejects.toThrow("message_not_found");
});

test("a result that cannot be stored is dropped, and worker and waiter warn", async () => {
  const { run, results, warnings } = await keeping();
  const circular: unknown[] = [];
  circular.push(circular);
  const throwing = { toJSON: () => Promise.reject.call(undefined) };
  const ids = await run([circular, 1n, throwing, () => {}, "é".repeat(40_000)]);
  const containing = (text: string) =>
    ids.map((id) => expect.stringContaining(`${id} of q ${text}`));
  expect(warnings.splice(0)).toEqual(containing("is dropped: it "));
  expect(await results(ids)).toEqual(ids.map(() => undefined));
  expect(warnings).toEqual(containing("is done, but its result was dropped: it "));
});

test("on a full disk, each way to give a result warns once that it is dropped", async () => {
  const fixture = await keeping();
  const { client, put, results, warnings, fillDisk, requests } = fixture;
  const ids = [await put(), await put(), await put(), await put(), await put()];
  fillDisk();
  const take = async () => (await client.dequeue("q", { owner: "w" })) as Message;
  await (await take()).ack({ result: 1 });
  await client.queues.ack(await take(), { result: 1 });
  const staged = await take();
  staged.result?.set(1);
  await staged.stageResult();
  expect(warnings).toHaveLength(3);
  await staged.ack();
  await using _group = startConsumers(client, [{ queue: "q", workers: 2, handler: () => 1 }]);
  await advanceUntil(fixture, () => warnings.length >= ids.length);
  expect(requests("ackMany")).not.toEqual([]);
  const expected = ids.map((id) => expect.stringMatching(`${id} of q is dropped: .* no room`));
  expect(warnings.splice(0).toSorted()).toEqual(expected);
  expect(await results(ids)).toEqual(ids.map(() => undefined));
  expect(warnings).toEqual(ids.map(() => expect.stringMatching(/was dropped: disk full$/)));
});

test("purgeMessages with finished deletes outcomes, and no message", async () => {
  const { client, put, run, results } = await keeping();
  const ids = await run([1, 2]);
  const waiting = await put();
  expect(await client.queues.purgeMessages("q", { finished: true, dryRun: true })).toBe(2);
  expect(await results(ids)).toEqual([1, 2]);
  expect(await client.queues.purgeMessages("q", { finished: true })).toBe(2);
  await expect(results(ids)).rejects.toThrow(/outcome_not_found.*purged/);
  expect(await client.queues.show("q", waiting)).toMatchObject({ state: "ready" });
});

test("wait explains the id of a replace that its commit has merged", async () => {
  const { client, put } = await keeping();
  await put({ unique: "k" });
  const { messageId } = await client.transaction((tx) =>
    tx.enqueue("q", "", { unique: "k", replace: true }),
  );
  await expect(client.queues.wait("q", messageId)).rejects.toThrow(/not_found.*unique key/);
});

test("a queue that keeps nothing never looks at the value, and says how to keep it", async () => {
  const { run, results, warnings } = await keeping("none");
  const ids = await run([{ toJSON: () => warnings.push("serialised") }]);
  await expect(results(ids)).rejects.toThrow(/outcome_not_found.*queue set --keep/);
  expect(warnings).toEqual([]);
});

test("wait outlasts a retry and an outage, and fails with the job's error", async () => {
  const { client, clock, put, fail } = await keeping();
  const id = await put({ maxAttempts: 2 });
  const dead = expect(client.queues.wait("q", id)).rejects.toThrow(/^job_dead.*second$/);
  await settled();
  fail("outcome", new LockdTransportError("transport", "refused"), 3);
  for (const error of [new Error("first"), new Error("second")]) {
    await (await client.dequeue("q", { owner: "w" }))?.nack({ error, delayMs: 5_000 });
    await clock.advance(5_000);
  }
  await dead;
  expect(await client.queues.show("q", id, { finished: true })).toMatchObject({ state: "dead" });
});

test("wait ends at a cancel, its timeout, its signal, and when the client closes", async () => {
  const { client, clock, put } = await keeping();
  const id = await put();
  const cancelled = await put();
  const abort = new AbortController();
  const waits = [
    client.queues.wait("q", cancelled),
    client.queues.wait("q", id, { timeoutMs: 4_500 }),
    client.queues.wait("q", id, { signal: abort.signal }),
    client.queues.wait("q", id),
  ].map((waiting) => waiting.catch(({ code }) => code));
  await client.queues.cancel("q", cancelled);
  await clock.advance(4_500);
  abort.abort({ code: "own" });
  expect(await client.queues.show("q", id, { finished: true })).toMatchObject({ state: "ready" });
  await client.close();
  expect(await Promise.all(waits)).toEqual(["job_cancelled", "timeout", "own", "invalid_option"]);
});

test("a consumer with a database commits the result with its SQL", async () => {
  const { shop, client, server, clock } = await databaseFixture();
  await client.queues.setKeep("orders", 60_000);
  const { messageId } = await client.enqueue("orders", "1");
  await using _group = startConsumers(client, [
    {
      queue: "orders",
      database: shop,
      handler: ({ tx }) => tx.sql((db) => db.insert("orders", "1")).then(() => ({ row: 1 })),
    },
  ]);
  await clock.advance(1_000);
  const result = await client.queues.wait("orders", messageId);
  expect([result, server.table("orders")]).toEqual([{ row: 1 }, ["1"]]);
});
