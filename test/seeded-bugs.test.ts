/**
 * The simulator's seeded bugs replace words of the source. Most are searched for only in the slower
 * tiers; this tells at once when a change to the source has left one without its words.
 */
import { expect, test } from "vitest";
import { databaseMutants, databaseSources } from "./sim/databases/mutants.ts";
import { islandMutants, islandSources } from "./sim/islands/mutants.ts";
import { libraryMutants, librarySources } from "./sim/library/mutants.ts";
import { fairnessMutants } from "./sim/log/fairness/mutants.ts";
import { logMutants, logSources } from "./sim/log/mutants.ts";
import { stepsMutants } from "./sim/log/steps/mutants.ts";
import { outboxMutants, outboxSources } from "./sim/outbox/mutants.ts";
import { engineSources } from "./sim/patched-engine.ts";
import { sourceOf } from "./sim/patched-source.ts";
import { queueMutants } from "./sim/queue/mutants.ts";
import { txnMutants } from "./sim/txn/mutants.ts";

const named = Object.entries(databaseMutants).map(([name, mutant]) => ({ name, ...mutant }));
const ofEngine = [...txnMutants, ...queueMutants].map(({ name, enginePatches = [] }) => ({
  name,
  patches: enginePatches,
}));

test.each([
  ["the engine", engineSources, ofEngine],
  ["islands", islandSources, islandMutants],
  ["the shared log", logSources, logMutants],
  ["a fair log", logSources, fairnessMutants],
  ["the log's clock", logSources, stepsMutants],
  ["databases", databaseSources, named],
  ["the outbox", outboxSources, outboxMutants],
  ["the library", librarySources, libraryMutants],
])("each seeded bug of %s finds its text exactly once", (_simulation, sources, mutants) => {
  for (const { name, patches = [] } of mutants) {
    for (const [file] of patches) {
      expect.soft(sources.isCopied(file), `${name}: ${file} is copied`).toBe(true);
      expect.soft(() => sourceOf(sources.folder, file, patches), name).not.toThrow();
    }
  }
});
