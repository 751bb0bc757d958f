/** Plays random schedules. A scenario, a seed and the rule that is taken away determine a run. */
import { Rng } from "../sim/rng.ts";
import { playToTheEnd } from "./ending.ts";
import { setUp } from "./events.ts";
import { Violation } from "./judge.ts";
import type { Rule } from "./rules.ts";
import { type Scenario, type ScenarioName, scenarios } from "./scenarios.ts";
import { type FaultRates, Simulation } from "./simulation.ts";

export interface Search {
  readonly scenario: ScenarioName;
  readonly without?: Rule | undefined;
  /** The first seed, and how many are tried at most. */
  readonly seed: number;
  readonly runs: number;
  /** Failures after which the search ends; the shortest of them is reported. */
  readonly failuresMax: number;
}

export interface Failure {
  readonly seed: number;
  readonly violation: Violation;
  readonly trace: string;
}

export interface Findings {
  readonly runs: number;
  readonly steps: number;
  readonly failures: number;
  /** Runs in which an operator had to recover. */
  readonly recovered: number;
  readonly shortest: Failure | undefined;
}

export function search({ scenario, without, seed: first, runs, failuresMax }: Search): Findings {
  const found = { runs: 0, steps: 0, failures: 0, recovered: 0 };
  let best = { seed: first, length: Number.POSITIVE_INFINITY };
  for (let seed = first; found.runs < runs && found.failures < failuresMax; seed += 1) {
    const { simulation, violation } = play(scenario, seed, without, false);
    found.runs += 1;
    found.steps += simulation.steps;
    found.recovered += Math.sign(simulation.recoveries);
    if (violation === undefined) continue;
    found.failures += 1;
    if (simulation.length < best.length) best = { seed, length: simulation.length };
  }
  const { simulation, violation } = play(scenario, best.seed, without, true);
  if (violation === undefined) return { ...found, shortest: undefined };
  const title = `${scenario}, seed ${best.seed}${without ? `, without ${without}` : ""}`;
  const trace = [title, ...(simulation.trace ?? []), violation.message].join("\n  ");
  return { ...found, shortest: { seed: best.seed, violation, trace } };
}

function play(scenario: ScenarioName, seed: number, without: Rule | undefined, isTraced: boolean) {
  const rng = new Rng(seed, scenario);
  const simulation = new Simulation(
    rng,
    drawFaultRates(rng, scenarios[scenario]),
    without,
    isTraced,
  );
  // Refusals are thrown by the million, and their stacks would take most of the time.
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = 0;
  try {
    setUp(simulation, scenarios[scenario]);
    simulation.run();
    playToTheEnd(simulation);
    return { simulation, violation: undefined };
  } catch (error) {
    if (error instanceof Violation) return { simulation, violation: error };
    throw error;
  } finally {
    Error.stackTraceLimit = stackTraceLimit;
  }
}

/** A run has few kinds of fault or many: with all at once, little gets far enough to go wrong. */
function drawFaultRates(rng: Rng, { slowKinds, faults }: Scenario): FaultRates {
  return {
    loss: rng.pick([0, 0.03, 0.15]),
    late: rng.pick([0, 0.03, 0.15]),
    stall: rng.pick([0.01, 0.04, 0.12]),
    slowWrite: rng.pick([0, 0.1, 0.4]),
    quit: rng.pick([0, 0.1, 0.5]),
    silence: rng.pick([0.2, 0.9, 1]),
    slowKind: slowKinds.length > 0 && rng.chance(0.7) ? rng.pick(slowKinds) : undefined,
    standby: 0,
    ...faults,
  };
}
