/**
 * Clients mix acquire-for-update, streamed updates and attachments, CAS conflicts and resets, and
 * `key-model.ts` judges all that they see. A seed fixes what each client does; the order in which
 * the server meets them is real, so a failure may need several runs of its seed.
 *
 * @example FUZZ_SEED=7 FUZZ_SEEDS=100 npx vitest run test/server/uploads/fuzz
 * @example FUZZ_STORES="MinIO|Azurite" npx vitest run test/server/uploads/fuzz
 */
import { expect, type TestContext, test } from "vitest";
import { Rng } from "../../sim/rng.ts";
import { MemoryBlobs } from "../../support/memory-blobs.ts";
import { sharedStores } from "../../support/shared-stores.ts";
import { ownDirectory } from "../../support/test-blobs.ts";
import { type FuzzedStore, FuzzRun } from "./fuzz-run.ts";

const firstSeed = Number(process.env.FUZZ_SEED ?? 1);
const seedCount = Number(process.env.FUZZ_SEEDS ?? 1);
const chosen = new RegExp(process.env.FUZZ_STORES ?? "^a (disk|log in memory)$");

/** What the usual run must reach, so that it cannot pass by doing nothing. */
const covered = [
  "whole: staged",
  "reset: kept",
  "short: kept",
  "ending: unheardCommit",
  "one rival won",
  "a waiter quit",
  "a late upload was refused",
];

type Open = (context: TestContext, directory: string) => Promise<FuzzedStore>;

const stores: Readonly<Record<string, Open>> = {
  "a disk": async (_, directory) => ({ url: `disk://${directory}/store` }),
  "a log in memory": async () => ({ url: "aws://never-asked", blobs: new MemoryBlobs(Date.now) }),
  ...sharedStores,
};

for (const [name, open] of Object.entries(stores).filter(([one]) => chosen.test(one))) {
  for (let seed = firstSeed; seed < firstSeed + seedCount; seed += 1) {
    test.for(["plain", "encrypted"])(`seed ${seed} on ${name}, %s`, async (form, context) => {
      const directory = ownDirectory(context);
      const fuzz = new FuzzRun(await open(context, directory), directory, form === "encrypted");
      await fuzz.run(new Rng(seed, `${name}, ${form}`)).catch((cause: unknown) => {
        const again = `FUZZ_SEED=${seed} FUZZ_STORES='${name}' npx vitest run uploads/fuzz`;
        throw new Error(`${again}\nafter:\n${fuzz.events.slice(-20).join("\n")}`, { cause });
      });
      if (seed === 1) expect(fuzz.events).toEqual(expect.arrayContaining(covered));
    });
  }
}
