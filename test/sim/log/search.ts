/** Looks for a seed that shows a mutant. As a program: for all mutants, or those named. */
import { seedsFrom } from "../campaign.ts";
import { patched } from "./log-code.ts";
import { type LogMutant, logMutants } from "./mutants.ts";
import { type LogReport, runLogSeed } from "./simulation.ts";

const budget = 300;

/** Begins at the mutant's known seed. After a change of the log, that seed plays something else. */
export async function search(mutant: LogMutant): Promise<LogReport | undefined> {
  const { seed, patches = [], setupBug, focus } = mutant;
  const code = await patched(patches);
  for (const next of seedsFrom(seed, budget)) {
    const report = await runLogSeed(next, { code, setupBug, focus });
    if (report.violations.length > 0) return report;
  }
  return undefined;
}

if (import.meta.main) {
  const names = process.argv.slice(2);
  for (const mutant of logMutants.filter(({ name }) => names.includes(name) || !names.length)) {
    const report = await search(mutant);
    const [first] = report?.violations ?? [];
    const found = first ? `seed ${report?.seed}, ${first.property}: ${first.text}` : "not found";
    console.log(`${mutant.name}: ${found}`);
  }
}
