/** What is compared with what, and the targets. */
import type { Row } from "./comparison.ts";
import { cpuOf, inTurn, rateOf } from "./in-turn.ts";
import { pgbench, postgres } from "./postgres.ts";
import { beanstalkd, echo, etcd, lockd, redis } from "./services.ts";

export const rows: Readonly<Record<string, Row>> = {
  "lock-one": {
    title: "lock cycle in two calls, all jobs on one client; Redis has a connection a job",
    unit: "cycles/s",
    measure: inTurn({
      library: [lockd, rateOf("libraryOneClient")],
      redis: [redis, rateOf("redis")],
    }),
    comparisons: [{ of: "library", to: "redis", atLeast: 1.5 }],
  },
  "lock-many": {
    title: "lock cycle, a client and connection for each job; every load is one process",
    unit: "cycles/s",
    measure: inTurn({
      "three-calls": [lockd, rateOf("libraryThreeCalls")],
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
      { of: "three-calls", to: "redis" },
    ],
  },
  queue: {
    title: "enqueue, deliver, ack, all jobs on one client; beanstalkd has a connection a job",
    unit: "cycles/s",
    measure: inTurn({
      library: [lockd, rateOf("libraryQueue")],
      beanstalkd: [beanstalkd, rateOf("beanstalkd")],
    }),
    comparisons: [{ of: "library", to: "beanstalkd", atLeast: 2 }],
  },
  http: {
    title: "a call over HTTP: acquire, update, release (their mean), and get",
    unit: "server µs a call",
    measure: inTurn({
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
};
