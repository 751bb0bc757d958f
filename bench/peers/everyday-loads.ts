/** The four things that programs do most, with lockd and with other libraries. */
import assert from "node:assert/strict";
import type { LockdClient } from "lockd";
import { pad } from "../support/cycles.ts";
import type { Backlog, Workload } from "../support/load.ts";
import {
  bullMqQueue,
  graphileQueue,
  type JobQueue,
  lockdQueue,
  type OpenQueue,
} from "./job-queues.ts";
import { clientOf, logger } from "./library-loads.ts";
import { redisAt, redlockOn } from "./redis-packages.ts";

const batchSize = 1_000;

export function countUp(client: LockdClient, lane: number, round: number): Promise<void> {
  return client.withLease(`bench/${process.pid}/${lane}`, async (lease) => {
    const { n } = await lease.loadOr({ n: 0, pad });
    assert.equal(n, round);
    await lease.save({ n: n + 1, pad });
  });
}

function withLease(open: (url: string) => Promise<LockdClient>): Workload {
  return async (url, lanes) => {
    const client = await open(url);
    return {
      cycles: Array.from({ length: lanes }, (_, lane) => (round) => countUp(client, lane, round)),
      finish: () => client.close(),
    };
  };
}

/** `urls` has the server's address, and then the URL of the library to load. */
async function clientOfBuild(urls: string): Promise<LockdClient> {
  const [endpoints = "", library = ""] = urls.split(" ");
  const { createClient }: typeof import("lockd") = await import(library);
  return createClient({ endpoints, logger });
}

const redlock: Workload = (url, lanes) => {
  const redis = redisAt(url);
  const locks = redlockOn(redis);
  return {
    cycles: Array.from({ length: lanes }, (_, lane) => async (round) => {
      const key = `bench/${process.pid}/${lane}`;
      const lock = await locks.lock(`locks:${key}`, 30_000);
      const { n } = JSON.parse((await redis.get(key)) ?? '{"n":0}') as { n: number };
      assert.equal(n, round);
      await redis.set(key, JSON.stringify({ n: n + 1, pad }));
      await lock.unlock();
    }),
    finish: () => redis.disconnect(),
  };
};

/** Starts the workers. A cycle adds a job, and ends when a handler has got it. */
export async function oneJobCycle(queue: JobQueue) {
  const waiting = new Map<number, () => void>();
  const stop = await queue.work(({ n }) => {
    const handled = waiting.get(n);
    assert(handled !== undefined && waiting.delete(n), "a job came twice");
    handled();
  });
  let sent = 0;
  const cycle = async (): Promise<void> => {
    sent += 1;
    const handled = new Promise<void>((resolve) => waiting.set(sent, resolve));
    await queue.add({ n: sent, pad });
    await handled;
  };
  return { cycle, stop };
}

function oneJob(open: OpenQueue): Workload {
  return async (url, lanes) => {
    const queue = await open(url, `bench-${process.pid}`, lanes);
    const { cycle, stop } = await oneJobCycle(queue);
    return {
      cycles: Array.from({ length: lanes }, () => cycle),
      finish: async () => {
        await stop();
        await closeWith(queue, 0);
      },
    };
  };
}

async function closeWith(queue: JobQueue, count: number): Promise<void> {
  assert.equal(await queue.count(), count, "jobs in the queue");
  await queue.close();
}

export async function fill(queue: JobQueue, count: number, from = 0): Promise<void> {
  for (let first = 0; first < count; first += batchSize) {
    const length = Math.min(batchSize, count - first);
    await queue.addMany(Array.from({ length }, (_, at) => ({ n: from + first + at, pad })));
  }
}

function addJobs(open: OpenQueue): Backlog {
  return async (url, { name, lanes, count }) => {
    const queue = await open(url, name, lanes);
    return { run: () => fill(queue, count), finish: () => closeWith(queue, count) };
  };
}

/** From the start of the workers until they have stopped, with every ack confirmed. */
export async function workOffSome(queue: JobQueue, count: number): Promise<void> {
  const seen = new Set<number>();
  const all = Promise.withResolvers<void>();
  const stop = await queue.work(({ n }) => {
    assert(!seen.has(n), "a job came twice");
    if (seen.add(n).size === count) all.resolve();
  });
  await all.promise;
  await stop();
}

function workOff(open: OpenQueue): Backlog {
  return async (url, { name, lanes, count }) => {
    const queue = await open(url, name, lanes);
    await fill(queue, count);
    assert.equal(await queue.count(), count);
    return { run: () => workOffSome(queue, count), finish: () => closeWith(queue, 0) };
  };
}

export const everydayLoads = {
  withLease: withLease(clientOf),
  withLeaseOfBuild: withLease(clientOfBuild),
  redlock,
  lockdOneJob: oneJob(lockdQueue),
  bullMqOneJob: oneJob(bullMqQueue),
  graphileOneJob: oneJob(graphileQueue("default")),
} as const;

export const backlogs = {
  lockdAdd: addJobs(lockdQueue),
  bullMqAdd: addJobs(bullMqQueue),
  graphileAdd: addJobs(graphileQueue("default")),
  lockdWorkOff: workOff(lockdQueue),
  bullMqWorkOff: workOff(bullMqQueue),
  graphileWorkOff: workOff(graphileQueue("batching")),
} as const;
