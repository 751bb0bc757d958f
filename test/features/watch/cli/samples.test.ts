/** The load of `lockd dev` on its sample queues. */
import { expect, onTestFinished, test } from "vitest";
import {
  backlogSteps,
  healthySteps,
  sampleJobsMax,
} from "../../../../src/features/watch/cli/samples.ts";
import { testEngine } from "../../../support/test-engine.ts";

const address = { namespace: "sample", queue: "demo-images" };

function demo() {
  const { engine } = testEngine();
  onTestFinished(() => engine.close());
  const step = backlogSteps(engine, address.namespace);
  /** The queue's length after each step. */
  const run = async (steps: number): Promise<number[]> => {
    const lengths: number[] = [];
    for (let at = 0; at < steps; at += 1) {
      // A paused queue has nothing to deliver.
      await step().catch((error) => expect(error).toMatchObject({ code: "waiting" }));
      const [one] = (await engine.queues.list(address)).queues;
      lengths.push(one ? one.ready + one.inFlight + one.dead : 0);
    }
    return lengths;
  };
  return { engine, run };
}

test("the backlog grows, drains and grows again, and its queue is never empty", async () => {
  const lengths = await demo().run(160);
  expect([0, 30, 59, 90, 125, 159].map((at) => lengths[at])).toEqual([2, 32, 61, 30, 1, 35]);
  expect(Math.min(...lengths)).toBe(1);
});

test("it stays bounded while the queue is paused, or its jobs die", async () => {
  const { engine, run } = demo();
  await engine.queues.configure({ ...address, paused: true });
  expect(Math.max(...(await run(70)))).toBe(sampleJobsMax);
  await engine.queues.configure({ ...address, paused: false });
  for (let at = 0; at < 90; at += 1) {
    const [job] = await engine.queues.dequeue({ ...address, owner: "user", waitSeconds: -1 });
    if (job) await engine.queues.nack({ ...job, intent: "permanent" });
  }
  expect(Math.max(...(await run(120)))).toBeLessThanOrEqual(sampleJobsMax);
});

test("it catches up after a pause", async () => {
  const { engine, run } = demo();
  await engine.queues.configure({ ...address, paused: true });
  await run(70);
  await engine.queues.configure({ ...address, paused: false });
  expect(await run(105)).toContain(1);
});

test.for([0, 100])(
  "a user's job of priority %d is neither taken nor counted as tried",
  async (priority) => {
    const { engine, run } = demo();
    const { messageId } = await engine.queues.enqueue(
      { ...address, priority },
      Buffer.from("mine"),
    );
    const lengths = await run(126);
    const { messages } = await engine.observation.messages({ ...address, messageId });
    expect(messages).toMatchObject([{ state: "ready", attempts: 0 }]);
    // An ordinary job does not hold up the samples.
    if (priority === 0) expect(lengths.at(-1)).toBe(2);
  },
);

test("the healthy queue is empty after each step, and bounded while it is paused", async () => {
  const { engine } = demo();
  const receipts = { namespace: "sample", queue: "demo-receipts" };
  const step = healthySteps(engine, receipts.namespace);
  const after = async (steps: number) => {
    for (let at = 0; at < steps; at += 1) {
      await step().catch((error) => expect(error).toMatchObject({ code: "waiting" }));
    }
    return await engine.queues.stats({ ...receipts, withWorkers: true });
  };
  expect(await after(5)).toMatchObject({ pendingCandidates: 0, workers: 3 });
  await engine.queues.configure({ ...receipts, paused: true });
  expect(await after(sampleJobsMax + 5)).toMatchObject({ pendingCandidates: sampleJobsMax });
  await engine.queues.configure({ ...receipts, paused: false });
  const { messageId } = await engine.queues.enqueue(receipts, Buffer.from("mine"));
  await after(sampleJobsMax + 5);
  const { messages } = await engine.observation.messages(receipts);
  expect(messages).toMatchObject([{ messageId, state: "ready", attempts: 0 }]);
});
