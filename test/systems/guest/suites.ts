/** The conformance suites, each on a store of its own on NFS. */
import { describe } from "vitest";
import { eligibilityCases } from "../../conformance/eligibility-cases.ts";
import { describeLockd } from "../../conformance/lockd-suite.ts";
import { queryCases } from "../../conformance/query-cases.ts";
import { queryTxnCases } from "../../conformance/query-txn-cases.ts";
import { selectorCases } from "../../conformance/selector-cases.ts";
import { openInline, openServer } from "../../conformance/shared-log/open-store.ts";
import { describeRecovery } from "../../conformance/shared-log/recovery-cases.ts";
import { suites } from "../../conformance/suites.ts";
import { storeBelow } from "../../support/shared-stores.ts";

const newStore = () => storeBelow({ url: "disk:///mnt/v4.2", env: {} });

const withoutIndex = {
  transactions: suites.transactions,
  queues: suites.queues,
  queries: [queryCases, eligibilityCases, queryTxnCases, selectorCases],
};

describe("after a restart", () => describeRecovery(newStore()));

describe("through a server", () => {
  const all = { ...withoutIndex, "indexed queries": suites["indexed queries"] };
  for (const [name, groups] of Object.entries(all)) {
    describeLockd(name, () => openServer(newStore()), groups);
  }
});

describe("without a server", () => {
  for (const [name, groups] of Object.entries(withoutIndex)) {
    describeLockd(name, async () => openInline(newStore()), groups);
  }
});
