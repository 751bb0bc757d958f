import { expect, onTestFinished, test } from "vitest";
import { failure } from "../../../src/api/errors.ts";
import { plainJson } from "../../../src/api/json-text.ts";
import { type ConsumerContext, startConsumers } from "../../../src/index.ts";
import { all, queueFixture } from "./queue-fixture.ts";

/** A job that runs until `finish` is called. */
async function running(config: object = {}) {
  const warnings: unknown[] = [];
  const fixture = queueFixture({
    logger: { debug() {}, warn: (event, fields) => warnings.push(fields?.message ?? event) },
  });
  const { client, clock } = fixture;
  const { messageId } = await client.enqueue("q", "job");
  const started = Promise.withResolvers<ConsumerContext>();
  const finished = Promise.withResolvers<void>();
  const handler = (context: ConsumerContext) => {
    started.resolve(context);
    return finished.promise;
  };
  const group = startConsumers(client, [{ queue: "q", handler, ...config }]);
  onTestFinished(() => group.stop());
  onTestFinished(() => finished.resolve());
  const { progress, message } = await started.promise;
  const shown = async () => {
    await clock.advance(0);
    return (await client.queues.show("q", messageId)).progress;
  };
  const sent = () => fixture.requests("extend").flatMap((one) => plainJson(one.progress) ?? []);
  const finish = async () => {
    finished.resolve();
    await clock.advance(0);
    expect(await all(client.queues.peek("q"))).toEqual([]);
  };
  return { ...fixture, progress, message, shown, sent, finish, warnings };
}

test.each([{}, { transaction: true }, { withState: true }])(
  "the first value is sent at once, and then the latest once a second: %j",
  async (config) => {
    const { clock, progress, shown, sent, finish, verbs } = await running(config);
    const value = { step: 1 };
    progress(value);
    value.step = 0;
    expect(await shown()).toEqual({ step: 1 });
    progress(2);
    progress(3);
    await clock.advance(999);
    expect(await shown()).toEqual({ step: 1 });
    await clock.advance(1);
    expect(await shown()).toBe(3);
    await clock.advance(60_000);
    expect(await shown()).toBe(3);
    progress(4);
    progress(5);
    await finish();
    const calls = verbs();
    progress(6);
    await clock.advance(5_000);
    expect(sent()).toEqual([{ step: 1 }, 3, 4]);
    expect(verbs().split("extend")).toHaveLength(calls.split("extend").length);
  },
);

test("reports cost the extensions no second call", async () => {
  const { clock, progress, requests, finish } = await running();
  for (let second = 0; second < 21; second += 1) {
    progress(second);
    await clock.advance(1_000);
  }
  expect(requests("extend").filter((one) => one.progress === undefined)).toHaveLength(4);
  await finish();
});

test("a value that cannot be stored gives one warning, and the job goes on", async () => {
  const { clock, progress, message, shown, finish, warnings } = await running();
  progress("kept");
  const circular: Record<string, unknown> = {};
  circular.self = circular;
  for (const value of ["x".repeat(1_023), 1n, circular, () => {}, undefined]) progress(value);
  await message.extend({ progress: 1n });
  await clock.advance(2_000);
  expect(await shown()).toBe("kept");
  expect(warnings).toEqual([expect.stringMatching(/ of q is dropped: it has 1025 bytes of JSON/)]);
  await finish();
});

test("on a full disk the job goes on, with a warning", async () => {
  const { progress, shown, finish, fillDisk, warnings } = await running();
  fillDisk();
  progress(1);
  expect(await shown()).toBeUndefined();
  expect(warnings).toEqual([expect.stringContaining("no room")]);
  await finish();
});

test("a report that fails is sent again, unless there is a later one", async () => {
  const { clock, progress, shown, finish, fail, lose } = await running();
  fail("extend", failure("store_unavailable", "down"));
  progress(1);
  await clock.advance(1_000);
  expect(await shown()).toBe(1);
  lose("extend", failure("store_unavailable", "down"));
  await clock.advance(1_000);
  progress(2);
  progress(3);
  await clock.advance(1_000);
  expect(await shown()).toBe(3);
  await finish();
});

test("a message that was dequeued reports by its own extension, or by its ids", async () => {
  const { client } = queueFixture();
  const { messageId } = await client.enqueue("q", "job");
  const message = await client.dequeue("q", { owner: "me" });
  if (message === null) throw new Error("no message");
  await message.extend({ progress: 0 });
  expect(await client.queues.show("q", messageId)).toHaveProperty("progress", 0);
  await client.queues.extend(message, { progress: [1] });
  expect(await all(client.queues.peek("q"))).toMatchObject([{ progress: [1] }]);
});
