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

export type Trouble = (typeof troubles)[number];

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
}

export const calmPlan: Plan = {
  workload: "enqueues",
  damping: 0,
  troubles: [],
  focus: [],
  losesWrites: false,
};

export function drawPlan(rng: Rng): Plan {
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
  };
}
