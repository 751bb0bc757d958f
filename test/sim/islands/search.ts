/** Looks for a seed that shows a mutant. As a program: for all mutants, or those named. */
import { seedsFrom } from "../campaign.ts";
import { type Patch, patchedCopy } from "../patched-source.ts";
import { type IslandMutant, islandMutants, islandSources } from "./mutants.ts";
import { type IslandsReport, runIslandsSeed } from "./simulation.ts";
import type { IslandCode } from "./stage.ts";

/** A play leaves only the timing to chance, so few seeds do. */
const budget = 30;

export async function patchedIslands(patches: readonly Patch[]): Promise<IslandCode> {
  return (await patchedCopy(islandSources, patches)) as unknown as IslandCode;
}

export async function search({ patches, play }: IslandMutant): Promise<IslandsReport | undefined> {
  const code = await patchedIslands(patches);
  for (const seed of seedsFrom(1, budget)) {
    const report = await runIslandsSeed(seed, { code, play });
    if (report.violations.length > 0) return report;
  }
  return undefined;
}

if (import.meta.main) {
  const names = process.argv.slice(2);
  for (const mutant of islandMutants.filter(({ name }) => names.includes(name) || !names.length)) {
    const report = await search(mutant);
    const [first] = report?.violations ?? [];
    const found = first ? `seed ${report?.seed}, ${first.property}: ${first.text}` : "not found";
    console.log(`${mutant.name}: ${found}`);
  }
}
