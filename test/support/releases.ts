/**
 * The past releases. The stored data of each must open, which `test/stored-data` checks with
 * fixtures. Only the last one must work beside this checkout, so the tests build no other.
 */
import path from "node:path";
import commits from "./releases.json" with { type: "json" };
import { install, servicesHome } from "./services.ts";

export type Release = keyof typeof commits;

export const releases = Object.keys(commits) as readonly Release[];

export const lastRelease = releases.at(-1) as Release;

export const currentAndLast = ["this checkout", lastRelease] as const;

/** The folder of a built checkout. A release is built once, from the git history. */
export async function checkoutOf(release: Release | "this checkout"): Promise<string> {
  if (release === "this checkout") return path.join(import.meta.dirname, "../..");
  await install(`release-${release}`);
  return path.join(servicesHome, `release-${release}`);
}
