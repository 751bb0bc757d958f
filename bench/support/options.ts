/** Checks of the options that the benchmarks take. */
import { existsSync, readFileSync } from "node:fs";
import path from "node:path";
import { lastRelease } from "../../test/support/releases.ts";
import { servicesHome } from "../../test/support/services.ts";

export function refuse(reason: string): never {
  console.error(reason);
  process.exit(2);
}

export function positive<Name extends string>(
  values: Readonly<Record<NoInfer<Name>, string>>,
  name: Name,
): number {
  return Number(values[name]) > 0 ? Number(values[name]) : refuse(`--${name} must be above 0`);
}

/** The names of a list with commas, or all without a list. */
export function chosenOf<Name extends string>(
  all: readonly Name[],
  list: string | undefined,
): readonly Name[] {
  const known = (given: string): Name =>
    all.find((name) => name === given) ?? refuse(`${given} is unknown; take ${all.join(", ")}`);
  return list?.split(",").map(known) ?? all;
}

export const thisCheckout = path.join(import.meta.dirname, "../..");

/** The checkout that a benchmark compares with. */
export const otherBuildOption = {
  "other-build": { type: "string", default: path.join(servicesHome, `release-${lastRelease}`) },
} as const;

/** The version of a built checkout. If it is not built, this says so and returns undefined. */
export function versionOfBuild(checkout: string): string | undefined {
  if (existsSync(path.join(checkout, "dist/index.js"))) {
    return JSON.parse(readFileSync(path.join(checkout, "package.json"), "utf8")).version;
  }
  const remedy = `run scripts/service.sh install release-${lastRelease}, or give --other-build`;
  console.log(`skipped: no lockd is built in ${checkout}; ${remedy}`);
  return undefined;
}
