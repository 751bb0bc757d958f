/** The entry of the extending thread. Its program is large, and short jobs never need it. */
import { readFileSync } from "node:fs";
import modules from "node:module";
import { workerData } from "node:worker_threads";
import { orUndefined } from "../api/or-undefined.ts";
import type { ExtendingData } from "../client/queue/extending-thread.ts";
import { ExtensionOffers } from "../client/queue/extension-offers.ts";

const { offers, program } = workerData as ExtendingData;
const source = readFileSync(new URL(program));
await new ExtensionOffers(offers).untilNeeded();

// A deployment may have deleted the file meanwhile, or replaced it with that of another release.
if (orUndefined(() => readFileSync(new URL(program)).equals(source)) !== true) {
  modules.registerHooks({
    resolve: (name, context, next) =>
      name === program ? { url: program, shortCircuit: true } : next(name, context),
    load: (url, context, next) =>
      url === program ? { format: "module", source, shortCircuit: true } : next(url, context),
  });
}
await import(program);
