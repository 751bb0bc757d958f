/** The releases whose servers and clients must work beside this checkout's. */
import path from "node:path";
import commits from "./releases.json" with { type: "json" };
import { install, servicesHome } from "./services.ts";

export type Release = keyof typeof commits;

export const releases = Object.keys(commits) as readonly Release[];

export const lastRelease = releases.at(-1) as Release;

/** The releases that lack what `version` has added. */
export function releasesBefore(version: Release): readonly Release[] {
  return releases.slice(0, releases.indexOf(version));
}

export const currentAndReleases = ["this checkout", ...releases] as const;

/** The folder of a built checkout. A release is built once, from the git history. */
export async function checkoutOf(release: Release | "this checkout"): Promise<string> {
  if (release === "this checkout") return path.join(import.meta.dirname, "../..");
  await install(`release-${release}`);
  return path.join(servicesHome, `release-${release}`);
}
