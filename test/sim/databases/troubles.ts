/**
 * The faults of this simulation, besides those of every simulation, and how a seed chooses among
 * them.
 */
import type { Rng } from "../rng.ts";

/** Probability for each round trip to a database, or for each decision that is sent to a store. */
const onTheWay = {
  "sql-request-lost": 0.01,
  "sql-response-lost": 0.01,
  "sql-request-late": 0.01,
  "sql-slow": 0.02,
  "decision-replayed": 0.1,
} as const;

/** These strike when a response reaches a program, so that they fall between any two steps. */
const betweenSteps = [
  "program-killed",
  "program-frozen",
  "program-clock-set",
  "server-crashed",
  "database-crashed",
  "database-frozen",
  "pool-misled",
  "pool-at-copy",
] as const;

export type StepTrouble = (typeof betweenSteps)[number];

export type Trouble = keyof typeof onTheWay | StepTrouble;

/** The steps of a commit and of recovery: a statement of the database, or a call to a store. */
const steps = [
  "sql",
  "write rows",
  "prepare",
  "commit",
  "outcome",
  "forget",
  "commit prepared",
  "list prepared",
  "decide pending",
  "decide commit",
  "list",
];

export interface Troubles {
  readonly rates: ReadonlyMap<Trouble, number>;
  /** Those of `betweenSteps` that this seed has. */
  readonly enabled: readonly StepTrouble[];
  /** The steps at which faults are frequent. With faults everywhere, few commits would begin. */
  readonly focus: readonly string[];
}

export function drawTroubles(rng: Rng): Troubles {
  const share = rng.pick([0.3, 0.5, 0.8]);
  const rates = Object.entries(onTheWay).filter(() => rng.chance(share));
  const enabled = betweenSteps.filter(() => rng.chance(share));
  return {
    rates: new Map(rates as [Trouble, number][]),
    // Most rules exist because a program may stop for any length of time.
    enabled: rng.chance(0.6) ? [...enabled, "program-frozen", "program-frozen"] : enabled,
    focus: [rng.pick(steps), rng.pick(steps), rng.pick(["commit", "commit", "prepare"])],
  };
}
