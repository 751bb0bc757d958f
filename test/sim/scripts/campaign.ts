/** Runs the scripts of many seeds, and prints a shrunk script for each kind of failure. */
import { lastRelease } from "../../support/releases.ts";
import { firstDifference, rightEvents } from "./compare.ts";
import { scriptOf, siteOf } from "./generate.ts";
import { scriptText } from "./print.ts";
import { type Rule, rules } from "./rules.ts";
import { type Run, runScript } from "./run.ts";
import { type Script, siteKinds } from "./script.ts";
import { shrink } from "./shrink.ts";
import type { Sites } from "./sites.ts";

export interface Campaign {
  readonly seeds: readonly number[];
  readonly sites: Sites;
  /** Those of the last release, if the scripts are to run there too. */
  readonly earlierSites: Sites | undefined;
  /** The number of seeds that are shrunk for each kind of failure. */
  readonly examples: number;
  readonly trace: boolean;
}

interface Trial {
  readonly run: Run;
  readonly earlier: Run | undefined;
  readonly failures: readonly string[];
  readonly effects: string | undefined;
}

/** The seeds up to this one test every rule. */
const coveringSeeds = 400;

const comparisonsMax = 3;

/** True if every seed has passed. */
export async function runCampaign(campaign: Campaign): Promise<boolean> {
  const { seeds, examples, trace } = campaign;
  const failedSeeds = new Map<string, number[]>();
  const tested: Rule[] = [];
  let commands = 0;
  let compared = 0;
  for await (const seed of seedsBySite(campaign)) {
    const script = scriptOf(seed);
    const { run, earlier, failures } = await tryScript(script, campaign);
    if (trace) console.log(scriptText(script, run));
    commands += run.events.length;
    tested.push(...run.verdict.tested);
    if (earlier !== undefined) compared += rightEvents(earlier).length;
    for (const failure of failures) {
      const before = failedSeeds.get(failure) ?? [];
      failedSeeds.set(failure, [...before, seed]);
      if (before.length < examples) await showShrunk(seed, failure, campaign);
    }
  }
  for (const [failure, failed] of failedSeeds) {
    console.log(`${failed.length} seeds, first ${failed.slice(0, 8).join(", ")}: ${failure}`);
  }
  const failedCount = new Set([...failedSeeds.values()].flat()).size;
  const comparison = campaign.earlierSites ? `, ${compared} compared with ${lastRelease}` : "";
  console.log(
    `sim scripts: ${seeds.length} seeds, ${commands} commands${comparison}; ${failedCount} failed`,
  );
  if (!seeds.includes(1) || !seeds.includes(coveringSeeds)) return failedCount === 0;
  return showTested(tested) && failedCount === 0;
}

/** Yields each seed while the servers of its site run. */
async function* seedsBySite({ seeds, sites, earlierSites }: Campaign): AsyncGenerator<number> {
  for (const kind of siteKinds) {
    const seedsOfSite = seeds.filter((seed) => siteOf(seed) === kind);
    if (seedsOfSite.length === 0) continue;
    try {
      await sites.start(kind);
      await earlierSites?.start(kind);
      yield* seedsOfSite;
    } finally {
      await sites.stop();
      await earlierSites?.stop();
    }
  }
}

/**
 * A server resolves expired transactions in the background, so two right runs can differ. A
 * difference counts only if it repeats, but a broken rule counts at once.
 */
async function tryScript(script: Script, campaign: Campaign): Promise<Trial> {
  for (let attempt = 1; ; attempt += 1) {
    const trial = await tryOnce(script, campaign);
    const onlyDiffers = trial.failures.length > 0 && trial.run.verdict.broken.size === 0;
    if (!onlyDiffers || attempt === comparisonsMax) return trial;
  }
}

async function tryOnce(script: Script, { sites, earlierSites }: Campaign): Promise<Trial> {
  const run = await runScript(script, sites);
  const earlier = earlierSites && (await runScript(script, earlierSites));
  const failures = [...run.verdict.broken].map((rule) => `violates "${rules[rule]}"`);
  const difference = earlier && firstDifference(earlier, run);
  if (difference !== undefined) failures.push(difference.title);
  return { run, earlier, failures, effects: difference?.effects };
}

async function showShrunk(seed: number, failure: string, campaign: Campaign): Promise<void> {
  const script = await shrink(scriptOf(seed), async (candidate) => {
    const { failures } = await tryScript(candidate, campaign);
    return failures.includes(failure);
  });
  const { run, effects } = await tryScript(script, campaign);
  const flag = campaign.earlierSites ? " --compare" : "";
  console.log(`sim scripts: seed ${seed}: ${failure}\n${scriptText(script, run)}`);
  if (effects) console.log(effects);
  console.log(`  replay: npm run sim:scripts -- --seed ${seed}${flag}\n`);
}

/** True if every rule was tested. */
function showTested(tested: readonly Rule[]): boolean {
  const groups = Map.groupBy(tested, (rule): string => rule);
  const counts = [...groups].map(([rule, group]) => `${rule} ${group.length}`);
  const missing = Object.keys(rules).filter((rule) => !groups.has(rule));
  console.log(`  seeds in which a rule was tested: ${counts.join(", ")}`);
  if (missing.length > 0) console.log(`  failed, because never tested: ${missing.join(", ")}`);
  return missing.length === 0;
}
