/** Random shell scripts against a model: `npm run sim:scripts`. See `test/sim/README.md`. */
import path from "node:path";
import { parseArgs } from "node:util";
import { checkoutOf, lastRelease } from "../../support/releases.ts";
import { regressionSeeds } from "../campaign.ts";
import { seedsOf } from "../seed-selection.ts";
import { runCampaign } from "./campaign.ts";
import { replaceGlobals } from "./machine.ts";
import { Sites } from "./sites.ts";

const { values } = parseArgs({
  options: {
    seed: { type: "string" },
    seeds: { type: "string", default: "400" },
    first: { type: "string", default: "1" },
    examples: { type: "string", default: "1" },
    checkout: { type: "string" },
    compare: { type: "boolean", default: false },
    trace: { type: "boolean", default: false },
  },
});

const selection = {
  regressions: regressionSeeds("scripts"),
  first: Number(values.first),
  count: Number(values.seeds),
  minutes: undefined,
};
const seeds = values.seed === undefined ? seedsOf(selection) : [Number(values.seed)];
const sites = new Sites(path.resolve(values.checkout ?? (await checkoutOf("this checkout"))));
const earlierSites = values.compare ? new Sites(await checkoutOf(lastRelease)) : undefined;

replaceGlobals();
const examples = Number(values.examples);
const hasPassed = await runCampaign({
  seeds,
  sites,
  earlierSites,
  examples,
  trace: values.trace,
});
process.exitCode = hasPassed ? 0 : 1;
