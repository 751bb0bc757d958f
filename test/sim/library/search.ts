/** Looks for the seeds that show a mutant. As a program: for all mutants, or those named. */
import { hintedSeeds } from "../campaign.ts";
import { codeOf, type LibraryMutant, libraryMutants } from "./mutants.ts";
import { planOf, runLibrarySeed } from "./simulation.ts";

const budget = 1_000;

export async function* seedsShowing({
  patches,
  property,
  scenario = "faults",
  needs = () => true,
  hint = 1,
}: LibraryMutant): AsyncGenerator<number> {
  const code = await codeOf(patches);
  for (const seed of hintedSeeds([hint], 1, budget)) {
    if (!needs(planOf(seed))) continue;
    const { violations } = await runLibrarySeed(seed, { code, scenario });
    if (violations.some((violation) => violation.property === property)) yield seed;
  }
}

if (import.meta.main) {
  const words = process.argv.slice(2);
  for (const mutant of libraryMutants) {
    if (words.length > 0 && !words.some((word) => mutant.name.includes(word))) continue;
    const seeds = await Array.fromAsync(seedsShowing(mutant));
    console.log(`${mutant.name}: ${seeds.length} of ${budget} seeds, first ${seeds[0] ?? "none"}`);
  }
}
