/** The earlier release from which the rolling upgrade starts. */
import { execFile } from "node:child_process";
import { existsSync, mkdirSync, rmSync, writeFileSync } from "node:fs";
import path from "node:path";
import { promisify } from "node:util";

const commit = "42569636";
const root = path.join(import.meta.dirname, "../..");
const run = promisify(execFile);
let built: Promise<string> | undefined;

/** A built checkout: `TEST_OLD_RELEASE`, or else one that is made once from the git history. */
export function oldRelease(): Promise<string> {
  const named = process.env.TEST_OLD_RELEASE;
  built ??= named ? Promise.resolve(path.resolve(named)) : build();
  return built;
}

async function build(): Promise<string> {
  const directory = path.join(root, "tmp", `release-${commit}`);
  const marker = path.join(directory, ".built");
  if (existsSync(marker)) return directory;
  rmSync(directory, { recursive: true, force: true });
  mkdirSync(directory, { recursive: true });
  const archive = path.join(directory, "sources.tar");
  await run("git", ["archive", "--output", archive, commit], { cwd: root });
  await run("tar", ["-xf", archive], { cwd: directory });
  // Its `prepare` script builds it.
  await run("npm", ["ci", "--no-audit", "--no-fund"], { cwd: directory });
  writeFileSync(marker, "");
  return directory;
}
