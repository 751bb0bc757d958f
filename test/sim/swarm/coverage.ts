/** Counts in how many seeds each feature was on and was exercised, alone and in pairs. */
import { type FeatureName, featureNames } from "./features.ts";
import type { SwarmReport } from "./simulation.ts";

function pairsOf(names: readonly FeatureName[]): readonly string[] {
  return names.flatMap((one, at) => names.slice(at + 1).map((other) => `${one} + ${other}`));
}

function raise(counts: Map<string, number>, names: readonly string[]): void {
  for (const name of names) counts.set(name, (counts.get(name) ?? 0) + 1);
}

/** Counts of a report that only seeds with small batches or large payloads raise. */
const beyondThresholds = ["splitCommits", "mixedRedrives"] as const;

export class Coverage {
  readonly #on = new Map<string, number>();
  readonly #exercised = new Map<string, number>();

  add(report: SwarmReport): void {
    const { on, exercised } = report;
    raise(
      this.#exercised,
      beyondThresholds.filter((name) => report[name] > 0),
    );
    raise(this.#on, on);
    raise(this.#exercised, [...exercised, ...pairsOf(exercised)]);
  }

  /** The features, pairs and paths beyond a threshold that no seed has exercised. */
  missing(): readonly string[] {
    return [...featureNames, ...pairsOf(featureNames), ...beyondThresholds].filter(
      (name) => !this.#exercised.has(name),
    );
  }

  describe(): string {
    const count = (name: string): number => this.#exercised.get(name) ?? 0;
    const each = featureNames.map((name) => `${name} ${count(name)}/${this.#on.get(name) ?? 0}`);
    const pairs = pairsOf(featureNames).toSorted((one, other) => count(one) - count(other));
    const [rarest = ""] = pairs;
    return (
      `     seeds exercised/on: ${each.join(", ")}\n` +
      `     pairs exercised: ${pairs.filter(count).length} of ${pairs.length}; ` +
      `the rarest is ${rarest}, in ${count(rarest)} seeds`
    );
  }
}
