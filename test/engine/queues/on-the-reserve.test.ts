/** What acks, nacks, extensions and purges leave out when only the store's reserve is left. */
import { describe, expect, test } from "vitest";
import { noRoomReason } from "../../../src/api/job-outcomes.ts";
import type { Delivery } from "../../../src/api/queues.ts";
import { systemRandom } from "../../../src/platform/random.ts";
import { silentTelemetry } from "../../../src/ports/telemetry.ts";
import { identityOf } from "../../conformance/queue-fixture.ts";
import { refusing } from "../../support/only-reserve.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { testEngine } from "../../support/test-engine.ts";

const queue = "jobs";
const payload = Buffer.from("x");
const gone = { code: "outcome_not_found" };
const droppedError = { message: "dropped: disk full" };
const inTransaction = () => ({ txnId: systemRandom().xid() });

async function setUp(exclusive: boolean) {
  const warnings: string[] = [];
  const telemetry = { ...silentTelemetry, warn: (_: string, one: string) => warnings.push(one) };
  const { engine, store } = testEngine({ store: new ScriptedStore({ exclusive }), telemetry });
  const { queues } = engine;
  await queues.configure({ queue, keepSeconds: 3_600 });
  const take = async (request = {}): Promise<Delivery> => {
    await queues.enqueue({ queue }, payload);
    const asked = { queue, owner: "w", waitSeconds: -1, ...request };
    return (await queues.dequeue(asked))[0] as Delivery;
  };
  const finished = async ({ messageId }: { readonly messageId: string }) =>
    (await queues.outcome({ queue, messageId })).finished;
  const stateAndResult = async (job: Delivery) => {
    const found = await finished(job);
    return [found?.state, found?.result];
  };
  const stored = (prefix: string) =>
    [...store.objects.keys()].filter((one) => one.startsWith(prefix));
  const refuse = refusing(store);
  return { engine, queues, store, warnings, take, finished, stateAndResult, stored, refuse };
}

describe.each([true, false])("exclusive: %s", (exclusive) => {
  test.each([
    ["alone", () => ({})],
    ["in a transaction", inTransaction],
  ])("an ack %s succeeds without its result, and says so", async (_, request) => {
    const { queues, take, finished, stateAndResult, refuse, warnings } = await setUp(exclusive);
    const first = await take(request());
    const second = await take(request());
    refuse("data", "entry");
    expect(await queues.ack({ ...first, result: 1 })).toMatchObject({ resultDropped: true });
    refuse();
    expect(await queues.ack({ ...second, result: 2 })).not.toHaveProperty("resultDropped");
    expect(await stateAndResult(first)).toEqual(["done", undefined]);
    expect(await stateAndResult(second)).toEqual(["done", 2]);
    expect((await finished(first))?.droppedResult).toBe("disk full");
    expect(await finished(second)).not.toHaveProperty("droppedResult");
    expect(warnings).toEqual(["queue.result_dropped"]);
  });

  test("an extension succeeds without its progress, and leaves no outdated one", async () => {
    const { engine, queues, take, refuse } = await setUp(exclusive);
    const job = await take();
    const { metaEtag } = await queues.extend({ ...job, progress: 1 });
    refuse("data", "entry");
    const extended = await queues.extend({ ...job, metaEtag, progress: 2, extendBySeconds: 90 });
    expect(extended).toMatchObject({ droppedProgress: noRoomReason, visibilityTimeoutSeconds: 90 });
    const [shown] = (await engine.observation.messages({ queue })).messages;
    expect([shown?.state, shown?.progress]).toEqual(["in_flight", undefined]);
  });

  test("a batch of acks succeeds without its results", async () => {
    const { queues, take, stateAndResult, refuse, warnings } = await setUp(exclusive);
    const first = await take();
    const second = await take();
    const third = await take();
    refuse("data", "entry");
    expect(await queues.ackMany({ queue, messages: [first] })).toEqual({ next: [] });
    const messages = [{ ...second, result: 1 }, third];
    expect(await queues.ackMany({ queue, messages })).toEqual({ next: [], resultsDropped: true });
    for (const job of messages) expect(await stateAndResult(job)).toEqual(["done", undefined]);
    expect(warnings).toEqual(["queue.result_dropped"]);
  });

  test("a result that was staged in time is kept, unless a later one is dropped", async () => {
    const { engine, queues, take, stateAndResult, refuse } = await setUp(exclusive);
    const kept = await take(inTransaction());
    const outdated = await take(inTransaction());
    await queues.extend({ ...kept, result: "early" });
    const { metaEtag } = await queues.extend({ ...outdated, result: "early" });
    refuse("data", "entry");
    const extended = await queues.extend({ ...outdated, metaEtag, result: "late" });
    expect(extended).toMatchObject({ resultDropped: true });
    for (const { txnId } of [kept, outdated]) {
      await engine.transactions.decide({ txnId, state: "commit" });
    }
    expect(await stateAndResult(kept)).toEqual(["done", "early"]);
    expect(await stateAndResult(outdated)).toEqual(["done", undefined]);
  });

  test.each([
    ["alone", () => ({})],
    ["in a transaction", inTransaction],
  ])("a nack %s counts, without its last error", async (_, request) => {
    const { engine, queues, take, finished, refuse } = await setUp(exclusive);
    const retried = await take(request());
    const dead = await take(request());
    refuse("data", "entry");
    const lastError = "e".repeat(8_000);
    await queues.nack({ ...identityOf(retried), lastError });
    await queues.nack({ ...identityOf(dead), lastError, intent: "permanent" });
    const { messages } = await engine.observation.messages({ queue });
    expect(messages).toMatchObject([{ failureAttempts: 1, lastError: droppedError }]);
    expect((await finished(dead))?.lastError).toEqual({ reason: "permanent_failure" });
  });

  test("a cancel and a purge write no outcomes", async () => {
    const { queues, take, finished, stored, refuse } = await setUp(exclusive);
    const running = await take();
    for (const group of [undefined, "g", "g"]) await queues.enqueue({ queue, group }, payload);
    refuse("data", "entry");
    await queues.cancel({ queue, messageId: running.messageId });
    expect(await queues.purgeMessages({ queue })).toMatchObject({ purged: 3 });
    expect([stored("m/"), stored("qo/")]).toEqual([[], []]);
    await expect(finished(running)).rejects.toMatchObject(gone);
  });

  test("outcomes can be purged", async () => {
    const { queues, take, stored, refuse } = await setUp(exclusive);
    await queues.ack({ ...(await take()), result: 1 });
    refuse("data", "entry");
    expect(await queues.purgeOutcomes({ queue })).toMatchObject({ purged: 1 });
    expect(stored("qo/")).toEqual([]);
  });
});

test("a purge that began on a nearly full disk writes no outcomes once there is room", async () => {
  const { queues, store, stored } = await setUp(true);
  const messages = Array.from({ length: 250 }, () => ({ payload }));
  for (let batch = 0; batch < 5; batch += 1) await queues.enqueueMany({ queue, messages });
  const leave = (leftBytes: number) =>
    Object.assign(store, { space: () => ({ leftBytes, warningBytes: 2 ** 30 }) });
  leave(2 ** 20);
  const { cursor } = await queues.purgeMessages({ queue });
  leave(2 ** 29);
  expect(await queues.purgeMessages({ queue, cursor })).toMatchObject({ purged: 250 });
  expect([stored("m/"), stored("qo/")]).toEqual([[], []]);
  await queues.enqueue({ queue }, payload);
  await queues.purgeMessages({ queue });
  expect(stored("qo/")).toHaveLength(1);
});
