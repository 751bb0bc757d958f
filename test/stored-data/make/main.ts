/**
 * Makes the fixtures that a release lacks, with that release. Needs Linux.
 *
 *   node test/stored-data/make/main.ts VERSION [PART]
 */
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { homedir } from "node:os";
import path from "node:path";
import { checkoutOf, type Release, releases } from "../../support/releases.ts";
import { archiveOf, type Part, pack, partsOf } from "../archives.ts";
import { makeIslands } from "./islands.ts";
import { makePostgres } from "./postgres.ts";
import { loadRelease } from "./released-code.ts";
import { makeStores } from "./stores.ts";

const makers = { stores: makeStores, islands: makeIslands, postgres: makePostgres };

async function make(release: Release, part: Part): Promise<void> {
  const bootId = readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim();
  const checkouts = [await checkoutOf(release), await checkoutOf("this checkout")];
  const ofThisMachine = [bootId, `${homedir()}/`, ...checkouts];
  const otherMachine = path.join(import.meta.dirname, "other-machine.cjs");
  createRequire(import.meta.url)(otherMachine);

  // Not the user's temporary folder: some records name the place of their store.
  const work = mkdtempSync("/tmp/lockd-fixture-");
  const content = path.join(work, "content");
  mkdirSync(content);
  Object.assign(process.env, {
    LOCKD_CONFIG_DIR: path.join(work, "config"),
    LOCKD_CACHE_DIR: path.join(work, "cache"),
    NODE_OPTIONS: `--require "${otherMachine}"`,
  });
  // This also keeps the process alive, which the timers of an engine do not.
  setTimeout(() => {
    throw new Error(`the fixture in ${work} was not finished within ten minutes`);
  }, 600_000);
  await makers[part](await loadRelease(release), work, content);
  pack(archiveOf(release, part), content, ofThisMachine);
  rmSync(work, { recursive: true });
  console.log(archiveOf(release, part));
}

const [release, named] = process.argv.slice(2) as [Release, Part?];
if (!releases.includes(release)) throw new Error("name a release of test/support/releases.json");
if (named && !partsOf(release).includes(named))
  throw new Error(`the parts are ${partsOf(release)}`);
for (const part of named ? [named] : partsOf(release)) {
  if (existsSync(archiveOf(release, part))) continue;
  if (named) await make(release, part);
  // Each part gets a process of its own, because it leaves crashed engines behind.
  else execFileSync(process.execPath, [import.meta.filename, release, part], { stdio: "inherit" });
}
process.exit(0);
