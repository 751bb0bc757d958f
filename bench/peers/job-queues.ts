/** lockd, BullMQ and graphile-worker behind one interface, each used as its README shows. */
import assert from "node:assert/strict";
import type { LockdClient } from "lockd";
import { clientOf, fail } from "./library-loads.ts";
import { peerPackage } from "./packages.ts";

export interface Job {
  readonly n: number;
  readonly pad: string;
}

export interface JobQueue {
  add(job: Job): Promise<unknown>;
  addMany(jobs: readonly Job[]): Promise<unknown>;
  /** Starts the workers. The function that it returns stops them, and waits for their acks. */
  work(handler: (job: Job) => void): Promise<() => Promise<void>>;
  /** Counts the jobs that are stored, in any state. */
  count(): Promise<number>;
  close(): Promise<void>;
}

export type OpenQueue = (url: string, queue: string, workers: number) => Promise<JobQueue>;

export const lockdQueue: OpenQueue = async (url, queue, workers) =>
  queueOf(await clientOf(url), queue, workers);

/** `library` is what has made the client, if that is another build. */
export function queueOf(
  client: LockdClient,
  queue: string,
  workers: number,
  library?: typeof import("lockd"),
): JobQueue {
  return {
    add: (job) => client.enqueue(queue, job),
    addMany: (jobs) =>
      client.enqueueMany(
        queue,
        jobs.map((payload) => ({ payload })),
      ),
    work: async (handler) => {
      const { startConsumers } = library ?? (await import("lockd"));
      const group = startConsumers(client, [
        {
          queue,
          workers,
          onError: ({ error }) => fail(String(error)),
          handler: async ({ message }) => handler(await message.payload.json<Job>()),
        },
      ]);
      group.done.catch((error: unknown) => fail(String(error)));
      return () => group.stop();
    },
    count: async () => {
      let count = 0;
      for await (const one of client.queues.list()) {
        if (one.queue === queue) count += one.ready + one.inFlight + one.delayed + one.dead;
      }
      return count;
    },
    close: () => client.close(),
  };
}

interface BullMq {
  Queue: new (
    name: string,
    options: object,
  ) => {
    add(name: string, data: Job): Promise<unknown>;
    addBulk(jobs: readonly { name: string; data: Job }[]): Promise<unknown>;
    getJobCountByTypes(): Promise<number>;
    close(): Promise<void>;
  };
  Worker: new (
    name: string,
    handler: (job: { data: Job }) => Promise<void>,
    options: object,
  ) => { on(event: "error", listener: typeof fail): void; close(): Promise<void> };
}

export const bullMqQueue: OpenQueue = async (url, name, concurrency) => {
  const { Queue, Worker } = peerPackage<BullMq>("bullmq");
  const connection = { host: new URL(url).hostname, port: Number(new URL(url).port) };
  // The other two also delete a job that is done.
  const queue = new Queue(name, { connection, defaultJobOptions: { removeOnComplete: true } });
  return {
    add: (job) => queue.add(name, job),
    addMany: (jobs) => queue.addBulk(jobs.map((data) => ({ name, data }))),
    work: async (handler) => {
      const worker = new Worker(name, async (job) => handler(job.data), {
        connection,
        concurrency,
      });
      worker.on("error", fail);
      return () => worker.close();
    },
    count: () => queue.getJobCountByTypes(),
    close: () => queue.close(),
  };
};

interface GraphileWorker {
  Logger: new (factory: () => (level: string, message: string) => void) => object;
  run(options: object): Promise<{ stop(): Promise<void> }>;
  makeWorkerUtils(options: object): Promise<{
    migrate(): Promise<void>;
    addJob(identifier: string, payload: Job): Promise<unknown>;
    addJobs(jobs: readonly { identifier: string; payload: Job }[]): Promise<unknown>;
    withPgClient<Result>(use: (client: PgClient) => Promise<Result>): Promise<Result>;
    release(): Promise<void>;
  }>;
}

interface PgClient {
  query(sql: string): Promise<{ rows: { count?: string }[] }>;
}

/** The settings that its manual gives for the highest throughput. */
const batching = { localQueue: { size: 500 }, completeJobBatchDelay: 0, failJobBatchDelay: 0 };

/**
 * Each queue has a schema of its own, so that no round pays for the dead rows of another. The
 * database is given by its URL, or by the directory of its socket.
 */
export function graphileQueue(settings: "default" | "batching"): OpenQueue {
  return async (database, identifier, concurrentJobs) => {
    const { Logger, makeWorkerUtils, run } = peerPackage<GraphileWorker>("graphile-worker");
    const schema = identifier.replaceAll("-", "_");
    const worker = {
      connectionString: URL.canParse(database)
        ? database
        : `postgres://postgres@${encodeURIComponent(database)}/postgres`,
      schema,
      concurrentJobs,
      // By default it logs every job.
      logger: new Logger(() => (level, message) => assert.notEqual(level, "error", message)),
      ...(settings === "batching" && batching),
    };
    const utils = await makeWorkerUtils({ preset: { worker } });
    await utils.migrate();
    const sql = (text: string) => utils.withPgClient((client) => client.query(text));
    return {
      add: (job) => utils.addJob(identifier, job),
      addMany: (jobs) => utils.addJobs(jobs.map((payload) => ({ identifier, payload }))),
      work: async (handler) => {
        const taskList = { [identifier]: async (job: Job) => handler(job) };
        const runner = await run({ preset: { worker }, taskList, noHandleSignals: true });
        return () => runner.stop();
      },
      count: async () => {
        // Autovacuum would do this within a minute; without it the planner expects an empty table.
        await sql(`analyze ${schema}._private_jobs`);
        return Number((await sql(`select count(*) from ${schema}.jobs`)).rows[0]?.count);
      },
      close: async () => {
        await sql(`drop schema ${schema} cascade`);
        await utils.release();
      },
    };
  };
}
