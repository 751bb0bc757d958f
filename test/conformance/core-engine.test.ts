/** The core of the engine stands alone: it imports no feature, and passes its cases without one. */

import { readFileSync } from "node:fs";
import path from "node:path";
import { resolved } from "../../scripts/house-rules/import-rules.ts";
import { parseModule } from "../../scripts/house-rules/source-tree.ts";
import type { Lockd } from "../../src/api/lockd.ts";
import { CoreEngine, noFeatures } from "../../src/engine/core-engine.ts";
import { queuedMessages } from "../../src/engine/queues/peek.ts";
import { storedNames } from "../../src/engine/stored-names.ts";
import { SystemClock } from "../../src/platform/clock.ts";
import { systemRandom } from "../../src/platform/random.ts";
import { silentTelemetry } from "../../src/ports/telemetry.ts";
import { MemoryStore } from "../../src/storage/memory/memory-store.ts";
import { eligibilityCases } from "./eligibility-cases.ts";
import { exactKeyCases } from "./key-text-cases.ts";
import { describe, describeLockd, expect, type OpenedLockd, test } from "./lockd-suite.ts";
import { observedModifyCases } from "./modify-cases.ts";
import { mutateCases, mutateRaceCases, txnMutateCases } from "./mutate-cases.ts";
import { changeCases, overviewCases } from "./observation-cases.ts";
import { namespaceCases, queryCases } from "./query-cases.ts";
import { queryTxnCases } from "./query-txn-cases.ts";
import { selectorCases } from "./selector-cases.ts";
import { suites } from "./suites.ts";
import { txnWatchCases } from "./txn-watch-cases.ts";
import { unreadRowCases } from "./unread-body-cases.ts";

/** The groups with a case that queries, mutates or watches. Every other group must pass. */
const needFeatures = new Set([
  queryCases,
  eligibilityCases,
  namespaceCases,
  queryTxnCases,
  selectorCases,
  mutateCases,
  mutateRaceCases,
  txnMutateCases,
  overviewCases,
  changeCases,
  txnWatchCases,
  exactKeyCases,
  observedModifyCases,
  unreadRowCases,
]);

/** The API lists these four calls of the core under `queries` and `observation`. */
class CoreLockd extends CoreEngine {
  readonly queries: Partial<Lockd["queries"]> = {
    namespaceConfig: (request) => this.namespaceConfigs.read(request),
    setNamespaceConfig: (request) => this.namespaceConfigs.change(request),
  };
  readonly observation: Partial<Lockd["observation"]> = {
    messages: (request) => queuedMessages(this.deps, request),
    names: (request) => storedNames(this.deps, request, undefined, false),
  };
}

async function open(): Promise<OpenedLockd> {
  const options = {
    store: new MemoryStore(),
    clock: new SystemClock(),
    random: systemRandom(),
    telemetry: silentTelemetry,
    defaultNamespace: "default",
    jsonBytesMax: 100 * 1024 * 1024,
    defaultTtlSeconds: 30,
    maxTtlSeconds: 1800,
    acquireBlockSeconds: 60,
    transactions: { backendHash: "island-of-this-test" },
  };
  const core = new CoreLockd(options, noFeatures);
  // A case that calls a feature fails, because the member is missing.
  return { lockd: core as unknown as Lockd, close: () => core.close() };
}

describe.concurrent("an engine without features", () => {
  for (const suite of ["keys", "queues", "transactions"] as const) {
    const groups = suites[suite].filter((group) => !needFeatures.has(group));
    describeLockd(suite, open, groups);
  }
});

test("the core of the engine reaches no feature by any import, be it dynamic or of a type", () => {
  const reached = new Set(["src/engine/core-engine.ts"]);
  for (const file of reached) {
    const text = readFileSync(path.join(import.meta.dirname, "../..", file), "utf8");
    for (const { specifier } of parseModule(file, text).imports) {
      const target = resolved(file, specifier);
      if (target !== undefined) reached.add(target);
    }
  }
  expect(reached).toContain("src/engine/transactions/route/router.ts");
  expect([...reached].filter((file) => file.startsWith("src/features/"))).toEqual([]);
});
