/** What is compared with what, and the targets. */
import { heldMemory } from "../support/held-memory.ts";
import { indexedEquality } from "../support/indexed-documents.ts";
import type { CycleName } from "../support/named-cycles.ts";
import { startTimes } from "../support/start-times.ts";
import type { Round, Row } from "./comparison.ts";
import {
  type Contender,
  cpuOf,
  interleaved,
  medianOf,
  rateOf,
  transactionsOf,
} from "./interleaved.ts";
import { lockRows } from "./lock-rows.ts";
import { withPackages } from "./packages.ts";
import { lockdBesidePostgres, lockdOnPostgres, pgbench, postgres } from "./postgres.ts";
import { beanstalkd, echo, embedded, etcd, lockd, redis } from "./services.ts";

function roundOf(values: Readonly<Record<string, number>>): Round {
  return Object.fromEntries(Object.entries(values).map(([name, value]) => [name, { value }]));
}

const redisForPackages = withPackages(redis);
const postgresForPackages = withPackages(postgres);

/** lockd, served and embedded, against other libraries. The target is a ratio to the first one. */
function everyday(own: CycleName, atLeast: number, peers: Readonly<Record<string, Contender>>) {
  const ours = { served: [lockd, rateOf(own)], embedded: [embedded, rateOf(own)] } as const;
  return {
    measure: interleaved({ ...ours, ...peers }, () => true),
    comparisons: Object.keys(peers).flatMap((to, at) =>
      Object.keys(ours).map((of) => ({ of, to, ...(at === 0 && { atLeast }) })),
    ),
  };
}

export const rows: Readonly<Record<string, Row>> = {
  "with-lease": {
    title: "withLease, loadOr, save; redlock with GET and SET",
    unit: "cycles/s",
    ...everyday("withLease", 1, { redlock: [redisForPackages, rateOf("redlock")] }),
  },
  ...lockRows,
  "one-job": {
    title: "one job, from its enqueue to its handler",
    unit: "jobs/s",
    ...everyday("lockdOneJob", 2, {
      bullmq: [redisForPackages, rateOf("bullMqOneJob")],
      "graphile-worker": [postgresForPackages, rateOf("graphileOneJob")],
    }),
  },
  "add-jobs": {
    title: "add a backlog of jobs, in batches of 1,000",
    unit: "jobs/s",
    ...everyday("lockdAdd", 1.5, {
      "graphile-worker": [postgresForPackages, rateOf("graphileAdd")],
      bullmq: [redisForPackages, rateOf("bullMqAdd")],
    }),
  },
  "work-off": {
    title: "work off a backlog of jobs; graphile-worker with its batching",
    unit: "jobs/s",
    ...everyday("lockdWorkOff", 1, {
      "graphile-worker": [postgresForPackages, rateOf("graphileWorkOff")],
      bullmq: [redisForPackages, rateOf("bullMqWorkOff")],
    }),
  },
  "row-and-job": {
    title: "BEGIN, INSERT, a job, COMMIT, 16 at once, until the last job is in its queue",
    unit: "transactions/s",
    measure: interleaved({
      served: [lockdBesidePostgres, transactionsOf("lockdRowAndJob", 16)],
      "graphile-worker": [postgresForPackages, transactionsOf("graphileRowAndJob", 16)],
    }),
    comparisons: [{ of: "served", to: "graphile-worker", atLeast: 1 }],
  },
  "commit-to-handler": {
    title: "from the COMMIT of row-and-job to a handler: 16 at once, one by one, and in a flood",
    unit: "median ms",
    measure: interleaved(
      {
        "served-16": [lockdBesidePostgres, medianOf("lockdToHandler", 16)],
        "graphile-worker-16": [postgresForPackages, medianOf("graphileToHandler", 16)],
        "served-1": [lockdBesidePostgres, medianOf("lockdToHandler", 1)],
        "graphile-worker-1": [postgresForPackages, medianOf("graphileToHandler", 1)],
        "served-flood": [lockdBesidePostgres, medianOf("lockdFloodToHandler", 16)],
        "graphile-worker-flood": [postgresForPackages, medianOf("graphileFloodToHandler", 16)],
      },
      () => true,
    ),
    comparisons: [
      { of: "served-16", atMost: 50 },
      { of: "served-1", atMost: 50 },
      { of: "served-flood", atMost: 50 },
    ],
  },
  "lock-one": {
    title: "lock cycle in two calls, all jobs on one client; Redis has a connection a job",
    unit: "cycles/s",
    measure: interleaved({
      bare: [lockd, rateOf("webSocketOneClient")],
      library: [lockd, rateOf("libraryOneClient")],
      redis: [redis, rateOf("redis")],
      "library-http": [lockd, rateOf("libraryOverHttp")],
    }),
    comparisons: [
      { of: "library", to: "redis", atLeast: 1.5 },
      { of: "bare", to: "redis" },
      { of: "library-http", to: "redis" },
    ],
  },
  "lock-many": {
    title: "lock cycle, a client and connection for each job; every load is one process",
    unit: "cycles/s",
    measure: interleaved({
      "bare-3-calls": [lockd, rateOf("webSocketThreeCalls")],
      "library-3-calls": [lockd, rateOf("libraryThreeCalls")],
      bare: [lockd, rateOf("webSocketClients")],
      "redis-scripts": [redis, rateOf("redisScripts")],
      redis: [redis, rateOf("redis")],
      library: [lockd, rateOf("libraryClients")],
      postgres: [postgres, pgbench],
      etcd: [etcd, rateOf("etcd")],
    }),
    comparisons: [
      { of: "library", to: "redis", atLeast: 1 },
      { of: "library", to: "postgres", atLeast: 1.4 },
      { of: "library", to: "etcd", atLeast: 4 },
      { of: "library", to: "redis-scripts" },
      { of: "library-3-calls", to: "redis" },
      { of: "bare", to: "redis" },
      { of: "bare", to: "postgres" },
      { of: "bare", to: "etcd" },
      { of: "bare-3-calls", to: "redis" },
    ],
  },
  "lock-postgres": {
    title: "lock cycle as in lock-many, with lockd's store in the PostgreSQL of the lease rows",
    unit: "cycles/s",
    measure: interleaved({
      bare: [lockdOnPostgres, rateOf("webSocketClients")],
      library: [lockdOnPostgres, rateOf("libraryClients")],
      postgres: [postgres, pgbench],
    }),
    comparisons: [
      { of: "library", to: "postgres", atLeast: 1.5 },
      { of: "bare", to: "postgres", atLeast: 1.5 },
    ],
  },
  queue: {
    title: "enqueue, deliver, ack, all jobs on one client; beanstalkd has a connection a job",
    unit: "cycles/s",
    measure: interleaved({
      bare: [lockd, rateOf("webSocketQueue")],
      library: [lockd, rateOf("libraryQueue")],
      beanstalkd: [beanstalkd, rateOf("beanstalkd")],
    }),
    comparisons: [
      { of: "library", to: "beanstalkd", atLeast: 2 },
      { of: "bare", to: "beanstalkd" },
    ],
  },
  http: {
    title: "a call over HTTP: acquire, update, release (their mean), and get",
    unit: "server µs a call",
    measure: interleaved({
      lock: [lockd, cpuOf("threeCalls", 3)],
      "echo-lock": [echo, cpuOf("threeCalls", 3)],
      get: [lockd, cpuOf("publicGet", 1)],
      "echo-get": [echo, cpuOf("publicGet", 1)],
    }),
    comparisons: [
      { of: "lock", to: "echo-lock", atMost: 1.5 },
      { of: "get", to: "echo-get", atMost: 1.5 },
    ],
  },
  index: {
    title: "an equality with 20 hits, against an expression index of SQLite; many short turns",
    unit: "CPU µs a lookup",
    measure: async (settings) => {
      const { sqlite, keys, documents } = await indexedEquality(settings.documents);
      return [roundOf({ documents: documents.cpuUs, keys: keys.cpuUs, sqlite: sqlite.cpuUs })];
    },
    comparisons: [
      { of: "documents", to: "sqlite", atMost: 2.5 },
      { of: "keys", to: "sqlite" },
    ],
  },
  start: {
    title: "whole commands: get from a server, acquire inline, against node -e 0",
    unit: "ms",
    measure: async ({ rounds }) => (await startTimes(rounds)).map(roundOf),
    comparisons: [
      { of: "get", to: "node", atMost: 1.8 },
      { of: "acquire", to: "node", atMost: 2.2 },
      { of: "help", to: "node" },
    ],
  },
  held: {
    title: "`lockd run` with its watchdog, inline, as PSS: lower beside other Node.js processes",
    unit: "MB a lock",
    measure: async () => {
      const alone = await heldMemory(1);
      const many = await heldMemory(20);
      const shares = { alone: alone.pssMegabytes, "one-of-20": many.pssMegabytes };
      return [roundOf({ ...shares, private: alone.anonymousMegabytes })];
    },
    comparisons: [{ of: "alone", atMost: 45 }, { of: "one-of-20" }],
  },
};
