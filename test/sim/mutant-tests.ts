/**
 * Tests that a simulation finds its seeded bugs ("mutants"): each fails within a budget of seeds,
 * and the unmodified engine passes the same seed. Running the engine on many seeds is the job of
 * `npm run sim`, not of these tests.
 */
import { expect, test } from "vitest";
import { hintedSeeds } from "./campaign.ts";
import type { Mutant } from "./mutant.ts";
import { withPatchedEngine } from "./patched-engine.ts";
import type { Violation } from "./violation.ts";

export interface MutantSearch {
  readonly mutants: readonly Mutant[];
  readonly run: (
    seed: number,
    options: { readonly mutant?: Mutant },
  ) => Promise<{ readonly violations: readonly Violation[] }>;
  /** The range of seeds searched for a mutant: smaller than that of `npm run sim`. */
  readonly first: number;
  readonly budget: number;
  /** By mutant, a seed of the range that once found it. The search tries it first. */
  readonly hints?: Readonly<Record<string, number>>;
}

export function mutantTests({ mutants, run, first, budget, hints = {} }: MutantSearch): void {
  test.each(mutants.map((mutant) => [mutant.name, mutant] as const))(
    "found within the budget: %s",
    async (_name, listed) => {
      const mutant = await withPatchedEngine(listed);
      let found: number | undefined;
      for (const seed of hintedSeeds([hints[mutant.name] ?? first], first, budget)) {
        const { violations } = await run(seed, { mutant });
        if (violations.length === 0) continue;
        found = seed;
        break;
      }
      expect(found).toBeDefined();
      expect((await run(found ?? first, {})).violations).toEqual([]);
    },
  );
}
