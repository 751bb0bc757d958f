/** What to use here in place of the options of BullMQ, pg-boss and graphile-worker. */

export interface QueueCallAdvice {
  /** Options that the call did not have in 0.3.0. A name that resembles one is not refused. */
  readonly added: readonly string[];
  /** Each advice, with the names that get it: in lower case, without separators and units. */
  readonly byName: Readonly<Record<string, string>>;
  /** For all other unknown names. */
  readonly otherwise?: string;
}

const backoff = "backoff backoffstrategy retrybackoff retrydelay retrydelaymax";
const retention = {
  "queues.setKeep says how long a queue keeps finished jobs":
    "deleteafter keepuntil removeoncomplete retention retentiondays",
  "dead letters stay until queues.purge deletes them": "removeonfail",
};

/** By an option that only this call has. */
const calls: Readonly<Record<string, QueueCallAdvice>> = {
  dedupeKey: {
    added: ["unique", "replace"],
    byName: {
      "use the consumer's retryDelayMs": backoff,
      "use unique for one job at a time, with replace to debounce, or dedupeKey for a time window":
        "debounce deduplication jobid jobkey jobkeymode singleton singletonkey uniquekey",
      "use the consumer's limitMs to limit the job, or timeoutMs to limit this call": "timeout",
      "use the consumer's limitMs to limit the job, or ttlMs to drop a late one": "expirein",
      "use schedules.add": "cron every repeat",
      "use priority": "lifo",
      "use group": "groupid queuename",
      "use payload": "data",
      "every queue has dead letters; see queues.deadLetters": "deadletter",
      "let the parent's handler enqueue its children and wait for them": "children parent",
      "use enqueue of await client.postgres(pool)": "db",
      ...retention,
    },
  },
  handler: {
    added: ["retryDelayMs", "transaction"],
    byName: {
      "use retryDelayMs": `${backoff} settings`,
      "use limitMs": "jobtimeout timeout",
      "pass maxAttempts to enqueue": "attempts maxattempts maxretries retries retrylimit",
      "pass maxDeliveries to enqueue": "maxdeliveries maxstalledcount",
      "use visibilityMs, inside of subscribe": "lockrenewtime stalledinterval",
      "use queues.setRate": "limiter ratelimit",
      "a handler gets one message; use workers, or dequeueBatch": "batchsize",
      "use onError": "onfail onfailed onfailure",
      "use namespace": "prefix",
      "consumers do not poll, so remove it": "draindelay pollinginterval pollinterval",
      ...retention,
    },
  },
  cron: {
    added: ["group", "attributes", "visibilityMs", "ttlMs", "noOverlap"],
    byName: {
      "use payload": "data",
      "use cron": "every interval",
      "use schedules.run": "immediately",
      "end a schedule with schedules.remove": "enddate limit",
      "use noOverlap": "jobid overlap protect singletonkey unique",
      "use the consumer's retryDelayMs": backoff,
      ...retention,
    },
    otherwise: "a schedule ignores it",
  },
};

/** Undefined unless `known` are the options of an enqueue, a consumer or a schedule. */
export function adviceForCall(known: readonly string[]): QueueCallAdvice | undefined {
  return Object.entries(calls).find(([option]) => known.includes(option))?.[1];
}
