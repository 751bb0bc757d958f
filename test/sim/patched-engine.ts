/** Loads a copy of the engine with the patches of a seeded bug. */
import path from "node:path";
import type { Engine } from "../../src/engine/engine.ts";
import type { Mutant } from "./mutant.ts";
import { patchedCopy, type Sources } from "./patched-source.ts";

/** The files that may be patched, and those through which the engine reaches them. */
const copied = new Set([
  "engine/engine",
  "engine/core-engine",
  "engine/keys/attachments/engine-attachments",
  "engine/keys/describe-key",
  "engine/keys/read-committed",
  "engine/keys/state/read-state",
  "engine/queues/dead-letters",
  "engine/queues/engine-queues",
]);

export const engineSources: Sources = {
  folder: path.join(import.meta.dirname, "../../src"),
  roots: ["engine/engine"],
  isCopied: (file) => copied.has(file),
};

export async function withPatchedEngine(mutant: Mutant): Promise<Mutant> {
  if (mutant.enginePatches === undefined) return mutant;
  const code = await patchedCopy(engineSources, mutant.enginePatches);
  return { ...mutant, Engine: code.Engine as typeof Engine };
}
