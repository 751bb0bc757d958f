/** Ordinary programs that work on jobs. Each job has one attempt, so a failure would kill it. */
import type { ConsumerContext } from "../../../../src/client/consumers/consumer-types.ts";
import { PermanentError } from "../../../../src/client/queue/permanent-error.ts";
import type { QueueMessage } from "../../../../src/client/queue/queue-types.ts";
import type { Transaction } from "../../../../src/client/types.ts";
import {
  type Context,
  done,
  ignore,
  type OrdinaryPrograms,
  readPrices,
  terms,
  twoWaitsMs,
} from "./ordinary-program.ts";

type Handler = (job: ConsumerContext & { tx: Transaction }) => Promise<unknown>;

const delivery = { owner: "w", visibilityMs: 40_000, waitMs: 1_000, onCloseDelayMs: 100 };

async function enqueueJobs({ other }: Context, count: number): Promise<void> {
  for (let left = count; left > 0; left -= 1) await other.enqueue("jobs", {}, { maxAttempts: 1 });
}

/** Runs workers, each with a job, until the queue is empty. */
export async function work(
  context: Context,
  handler: Handler,
  { workers = 1, transaction = false } = {},
) {
  const { lockd, defineQueue, countIn, sleep } = context;
  await enqueueJobs(context, workers);
  const options = { subscribe: { visibilityMs: 20_000 }, retryDelayMs: 200, onError: ignore };
  const jobs = defineQueue(lockd, "jobs");
  await using _group = jobs.work(handler as never, { ...options, workers, transaction });
  while ((await countIn("jobs")).queued > 0) await sleep(1_000);
}

/** Takes six jobs, and nacks each whose work fails. */
function batch(nack: (message: QueueMessage, context: Context) => Promise<unknown>) {
  const run = async (context: Context): Promise<void> => {
    await enqueueJobs(context, 6);
    const messages = await context.lockd.dequeueBatch("jobs", { ...delivery, pageSize: 6 });
    try {
      await readPrices(context);
      for (const message of messages) await message.ack();
    } catch (error) {
      const unsettled = messages.filter(({ settled }) => !settled);
      for (const message of unsettled) await nack(message, context).catch(ignore);
      throw error;
    }
  };
  return { parts: [], endsWithinMs: twoWaitsMs, run };
}

const workers: OrdinaryPrograms = {
  "a worker that calls lockd": {
    parts: ["a"],
    run: (context) =>
      work(context, async () => {
        await readPrices(context);
        await context.lockd.modify("a", () => done);
      }),
  },
  "a worker with a hurried call": {
    parts: [],
    run: (context) => work(context, () => context.lockd.get("prices", { timeoutMs: 600 })),
  },
  "a worker with withLease": {
    parts: ["a"],
    run: (context) =>
      work(context, () =>
        context.lockd.withLease("a", terms, async (a) => {
          await readPrices(context);
          await a.save(done);
        }),
      ),
  },
  "a worker with a transaction": {
    parts: ["a", "out"],
    run(context) {
      const handler: Handler = async ({ tx }) => {
        await (await tx.acquire("a")).save(done);
        await readPrices(context);
        await tx.enqueue("out", done);
      };
      return work(context, handler, { transaction: true });
    },
  },
  "a worker with a transaction of its own": {
    parts: ["a"],
    run: (context) =>
      work(context, () =>
        context.lockd.transaction(async (tx) => {
          await (await tx.acquire("a")).save(done);
          await readPrices(context);
        }),
      ),
  },
  "a worker that tidies up slowly": {
    parts: [],
    run: (context) =>
      work(context, async ({ progress }) => {
        try {
          await readPrices(context);
        } catch (cause) {
          await context.sleep(2_000);
          progress("failed");
          await context.sleep(500);
          throw new Error("there are no prices", { cause });
        }
      }),
  },
  "a block beside a job that reports progress": {
    parts: ["a"],
    async run(context) {
      await using a = await context.lockd.acquire("a", terms);
      await a.save(done);
      const handler: Handler = async ({ progress }) => {
        progress("begun");
        await context.sleep(1_000);
      };
      work(context, handler).catch(ignore);
      await context.sleep(300);
    },
  },
  "three workers": {
    parts: [],
    run(context) {
      const handler = () => context.sleep(200).then(() => readPrices(context));
      return work(context, handler, { workers: 3 });
    },
  },
  "a worker whose job is bad": {
    parts: [],
    deadLetters: 1,
    run: (context) =>
      work(context, async () => {
        await readPrices(context).catch(ignore);
        throw new Error("the job is bad");
      }),
  },
};

const byHand: OrdinaryPrograms = {
  "a batch": batch((message) => message.nack()),
  "a batch, nacked by ids": batch((message, { lockd }) => lockd.queues.nack(message)),
  "a message in a block": {
    parts: [],
    async run(context) {
      await enqueueJobs(context, 1);
      await using message = await context.lockd.dequeue("jobs", delivery);
      await readPrices(context);
      await message?.ack();
    },
  },
  "a checkpoint": {
    parts: ["a"],
    async run(context) {
      const { lockd, other } = context;
      await other.enqueue("jobs", {});
      const message = await lockd.dequeueWithState("jobs", delivery);
      await message?.state.save(done);
      await readPrices(context).catch(ignore);
      await message?.nack({ delayMs: 100 });
      const again = await other.dequeueWithState("jobs", delivery);
      await other.modify("a", async () => await again?.state.load());
    },
  },
  "a permanent failure": {
    parts: [],
    deadLetters: 1,
    async run(context) {
      await context.other.enqueue("jobs", {});
      const message = await context.lockd.dequeue("jobs", delivery);
      await readPrices(context).catch(ignore);
      await message?.nack({ error: new PermanentError("the job is bad") });
    },
  },
};

export const jobPrograms = { ...workers, ...byHand };
