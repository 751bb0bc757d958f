/** What the programs of a seed do, and what strikes them besides the faults of every simulation. */
import type { Rng } from "../rng.ts";

/** These strike at a call or a response of a program. */
export const troubles = [
  "frozen",
  "aborted",
  "closed",
  "drained",
  "killed",
  "server drained",
] as const;

/** `evicted`: an operator rolls back the leases under which the program works. */
export type Trouble = (typeof troubles)[number] | "evicted";

/** The methods of `key-holders.ts`. */
export const keyWays = [
  "withLease",
  "tryWithLease",
  "acquireForUpdate",
  "transaction",
  "acquire",
  "tryAcquire",
  "updateSession",
  "usingLease",
  "sharedTxnId",
  "attachSession",
] as const;

/** The methods of `message-holders.ts`. */
export const messageWays = [
  "dequeue",
  "dequeueWithState",
  "dequeueBatch",
  "messageIds",
  "dequeueWithTxnId",
  "txDequeue",
  "subscribeStream",
  "subscribeHandler",
  "consumer",
  "manualConsumer",
  "typedWorker",
  "transactionalWorker",
] as const;

export const ways = [...keyWays, ...messageWays];

/** The calls of each workload, by their names in packets. */
const stepsOf = {
  keys: [
    "acquire",
    "acquire",
    "keepalive",
    "update",
    "release",
    "release",
    "replace",
    "txn.decide",
  ],
  enqueues: ["queue.enqueue", "queue.enqueueMany"],
  jobs: ["queue.subscribe", "queue.extend", "queue.ackMany", "queue.enqueue"],
  "key holders": ["acquire", "keepalive", "keepalive", "update", "get", "mutate", "release"],
  "message holders": ["queue.dequeue", "queue.subscribe", "queue.extend", "queue.ack", "update"],
} as const;

export interface Plan {
  /** `enqueues`: nobody consumes. `jobs`: the same enqueues, with consumers. */
  readonly workload: keyof typeof stepsOf;
  /** Scales the faults of every simulation; 0 switches them off. */
  readonly damping: number;
  readonly troubles: readonly Trouble[];
  /** The calls at which troubles are frequent. With troubles everywhere, little would commit. */
  readonly focus: readonly string[];
  /** The store fails over to a replica that lacks its newest writes. */
  readonly losesWrites: boolean;
  /** The servers announce their drain, as one on `mem://` does. */
  readonly announcesDrain: boolean;
  /** Nothing happens but planned restarts, one at a time, so no holder may lose its work. */
  readonly hasOnlyRestarts: boolean;
  /** Holders also read without a lease. That fails in a restart, and their clean-up follows it. */
  readonly hasPlainReads: boolean;
}

export const calmPlan: Plan = {
  workload: "enqueues",
  damping: 0,
  troubles: [],
  focus: [],
  losesWrites: false,
  announcesDrain: false,
  hasOnlyRestarts: false,
  hasPlainReads: false,
};

export function drawPlan(rng: Rng): Plan {
  const plan = drawCallPlan(rng);
  if (!rng.chance(0.4)) return plan;
  const ofHolders = drawHolderPlan(rng, plan);
  if (!rng.chance(0.4)) return ofHolders;
  const reading = { ...ofHolders, hasPlainReads: true, focus: [...ofHolders.focus, "get"] };
  if (rng.chance(0.7)) return reading;
  const restarts = { troubles: ["server drained"], hasOnlyRestarts: true } as const;
  return { ...reading, ...restarts, damping: 0, announcesDrain: false };
}

/** Holders meet the same troubles, and more of those that might end their leases for them. */
function drawHolderPlan(rng: Rng, usual: Plan): Plan {
  const workload = rng.weighted({ "key holders": 3, "message holders": 2 });
  const steps: readonly string[] = stepsOf[workload];
  const plan = { ...calmPlan, workload, focus: [rng.pick(steps), rng.pick(steps)] };
  if (rng.chance(0.2)) return { ...plan, troubles: ["server drained"], hasOnlyRestarts: true };
  const own = rng.pick<Trouble[]>([["server drained"], ["server drained", "evicted"], ["closed"]]);
  return {
    ...plan,
    damping: usual.damping,
    troubles: rng.chance(0.5) ? own : [...own, ...usual.troubles],
    // Only their drain could hide an eviction.
    announcesDrain: own.includes("evicted") || usual.announcesDrain,
  };
}

function drawCallPlan(rng: Rng): Plan {
  const workload = rng.weighted({ keys: 5, enqueues: 2, jobs: 3 });
  const damping = rng.pick([0, 0.3, 1]);
  const share = rng.pick([0.3, 0.6]);
  const enabled = troubles.filter(
    (trouble) => rng.chance(share) && (damping > 0 || trouble !== "server drained"),
  );
  const steps: readonly string[] = stepsOf[workload];
  return {
    workload,
    damping,
    // Most rules exist because of these two.
    troubles: [
      ...enabled,
      ...rng.pick<Trouble[]>([[], ["frozen"], ["aborted", "aborted"], ["frozen"]]),
    ],
    focus: [rng.pick(steps), rng.pick(steps)],
    losesWrites: workload === "keys" && rng.chance(0.25),
    announcesDrain: rng.chance(0.5),
    hasOnlyRestarts: false,
    hasPlainReads: false,
  };
}
