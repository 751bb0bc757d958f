/** One row and one job in the application's own transaction, with lockd and graphile-worker. */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import type pg from "pg";
import { pad } from "../support/cycles.ts";
import type { Backlog, Workload } from "../support/load.ts";
import { graphileQueue, type Job, type JobQueue, queueOf } from "./job-queues.ts";
import { clientOf } from "./library-loads.ts";

/** So many that a job usually finds one waiting. */
const workers = 64;

interface TransactionalQueue extends Pick<JobQueue, "work" | "count" | "close"> {
  addIn(t: pg.PoolClient, job: Job): Promise<unknown>;
  /** Resolves when every committed job is in the queue. */
  untilStored(): Promise<void>;
}

/** `urls` has the directory of PostgreSQL's socket, and then lockd's address. */
type Open = (urls: readonly string[], name: string, pool: pg.Pool) => Promise<TransactionalQueue>;

const lockd: Open = async ([, url = ""], name, pool) => {
  const client = await clientOf(url);
  const shop = await client.postgres(pool);
  return {
    ...queueOf(client, name, workers),
    addIn: (t, job) => shop.enqueue(t, name, job),
    untilStored: async () => {
      while ((await pool.query("SELECT FROM lockd.outbox LIMIT 1")).rowCount) await sleep(10);
    },
    close: async () => {
      await client.close();
      // As with graphile-worker, no round pays for the dead rows of another.
      await pool.query("DROP SCHEMA lockd CASCADE");
    },
  };
};

const graphile: Open = async ([directory = ""], name) => {
  const addJob = `SELECT ${name.replaceAll("-", "_")}.add_job($1, $2)`;
  return {
    ...(await graphileQueue("default")(directory, name, workers)),
    addIn: (t, job) => t.query(addJob, [name, JSON.stringify(job)]),
    untilStored: async () => {},
  };
};

async function applicationOf(open: Open, url: string, name: string, lanes: number) {
  const { Pool } = await import("pg");
  const urls = url.split(" ");
  const pool = new Pool({ host: urls[0], user: "postgres", max: lanes + 1 });
  await pool.query("CREATE TABLE users (id bigint PRIMARY KEY, name text)");
  const queue = await open(urls, name, pool);
  return {
    queue,
    async commit(n: number, beforeCommit?: () => void): Promise<void> {
      const t = await pool.connect();
      await t.query("BEGIN");
      await t.query("INSERT INTO users VALUES ($1, $2)", [n, pad]);
      await queue.addIn(t, { n, pad });
      beforeCommit?.();
      await t.query("COMMIT");
      t.release();
    },
    async closeWith(counts: { readonly rows: number; readonly jobs: number }): Promise<void> {
      const { rows } = (await pool.query("SELECT count(*)::int AS rows FROM users")).rows[0];
      assert.deepEqual({ rows, jobs: await queue.count() }, counts);
      await queue.close();
      await pool.query("DROP TABLE users");
      await pool.end();
    },
  };
}

/** The time runs until the last job is in the queue, so a full outbox does not count as speed. */
function rowsAndJobs(open: Open): Backlog {
  return async (url, { name, lanes, count }) => {
    const { queue, commit, closeWith } = await applicationOf(open, url, name, lanes);
    let begun = 0;
    const lane = async (): Promise<void> => {
      while (begun < count) await commit(begun++);
    };
    return {
      run: () => Promise.all(Array.from({ length: lanes }, lane)).then(queue.untilStored),
      finish: () => closeWith({ rows: count, jobs: count }),
    };
  };
}

/**
 * Times each job from the sending of its `COMMIT` to its handler. A lane begins its next
 * transaction when that handler has run, or in a flood at once, so that no CPU is left to spare.
 */
function commitToHandler(open: Open, { isFlood = false } = {}): Workload {
  return async (url, lanes) => {
    const name = `bench-${process.pid}`;
    const { queue, commit, closeWith } = await applicationOf(open, url, name, lanes);
    const jobs: { fromMs: number; readonly handled: PromiseWithResolvers<void> }[] = [];
    const handledMs = new Map<number, number>();
    const stop = await queue.work(({ n }) => {
      assert(!handledMs.has(n), "a job came twice");
      handledMs.set(n, performance.now());
      jobs[n]?.handled.resolve();
    });
    const cycle = async (): Promise<void> => {
      const job = { fromMs: Number.NaN, handled: Promise.withResolvers<void>() };
      await commit(jobs.push(job) - 1, () => (job.fromMs = performance.now()));
      if (!isFlood) await job.handled.promise;
    };
    return {
      cycles: Array.from({ length: lanes }, () => cycle),
      finish: async () => {
        await Promise.all(jobs.map(({ handled }) => handled.promise));
        await stop();
        await closeWith({ rows: jobs.length, jobs: 0 });
      },
      timesBetween: (firstMs, lastMs) =>
        jobs.flatMap(({ fromMs }, n) =>
          fromMs >= firstMs && fromMs <= lastMs ? Number(handledMs.get(n)) - fromMs : [],
        ),
    };
  };
}

export const outboxLoads = {
  lockdToHandler: commitToHandler(lockd),
  graphileToHandler: commitToHandler(graphile),
  lockdFloodToHandler: commitToHandler(lockd, { isFlood: true }),
  graphileFloodToHandler: commitToHandler(graphile, { isFlood: true }),
} as const;

export const outboxBacklogs = {
  lockdRowAndJob: rowsAndJobs(lockd),
  graphileRowAndJob: rowsAndJobs(graphile),
} as const;
