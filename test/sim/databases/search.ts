/** Looks for a seed that shows a mutant. As a program: for all mutants, or those named. */
import { hintedSeeds } from "../campaign.ts";
import { patchedCopy } from "../patched-source.ts";
import { type DatabaseMutant, databaseMutants, databaseSources } from "./mutants.ts";
import { type DatabasesReport, product, runDatabasesSeed } from "./simulation.ts";
import type { DatabaseCode } from "./stage.ts";

const budget = 500;

export async function codeOf({ patches, neglect }: Partial<DatabaseMutant>): Promise<DatabaseCode> {
  return { ...product, ...(patches && (await patchedCopy(databaseSources, patches))), neglect };
}

export async function search(mutant: DatabaseMutant): Promise<DatabasesReport | undefined> {
  const code = await codeOf(mutant);
  for (const seed of hintedSeeds(mutant.hints ?? [], 1, budget)) {
    const report = await runDatabasesSeed(seed, { code, plan: mutant.plan });
    if (report.violations.length > 0) return report;
  }
  return undefined;
}

if (import.meta.main) {
  const names = process.argv.slice(2);
  for (const [name, mutant] of Object.entries(databaseMutants)) {
    if (names.length > 0 && !names.includes(name)) continue;
    const report = await search(mutant);
    const [first] = report?.violations ?? [];
    const found = first ? `seed ${report?.seed}, ${first.property}: ${first.text}` : "not found";
    console.log(`${name}: ${found}`);
  }
}
