/** All that is tested on a real store: here on local services, in `test/cloud` on an account. */
import { describe, type TestContext, test } from "vitest";
import { type SharedStore, sharedStores, storeBelow } from "../../support/shared-stores.ts";
import { describeLockd } from "../lockd-suite.ts";
import { type SuiteName, suites } from "../suites.ts";
import { describeCleanUp } from "./clean-up-cases.ts";
import { describeForUpdate } from "./for-update-cases.ts";
import { openInline, openServer } from "./open-store.ts";
import { describeRecovery } from "./recovery-cases.ts";
import { describeSharedJoins } from "./shared-joins.ts";

/** How the suites reach the store. A server is started for the index in any case. */
type Access = "over HTTP" | "over WebSocket" | "inline";

/** Without a server there is no index, and nobody to announce the changes of a queue. */
const inlineSuites: readonly SuiteName[] = ["keys", "queues", "transactions"];

/** Each suite gets a store of its own below `root`. */
export function describeSharedStore(name: string, root: SharedStore, ways: readonly Access[]) {
  const wire = ways.includes("over WebSocket") ? "first" : "never";
  const isServed = ways.some((way) => way !== "inline");
  // Commands announce their waits in a directory, but not in a bucket.
  const countsWaiters = root.url.startsWith("disk:");
  describe(name, () => {
    describeRecovery(storeBelow(root, "recovery"));
    describeForUpdate(storeBelow(root, "for-update"));
    describeSharedJoins(root);
    // Not beside the suites below: its hundreds of steps would each wait behind their busy cases.
    describe("clean-up", () => describeCleanUp(storeBelow(root, "clean-up")));
    for (const suite of Object.keys(suites) as SuiteName[]) {
      const isInline = ways.includes("inline") && inlineSuites.includes(suite);
      if (isServed || !isInline) {
        describeLockd(suite, () => openServer(storeBelow(root), { wire }), suites[suite]);
      }
      if (!isInline) continue;
      const open = async () => openInline(storeBelow(root));
      describeLockd(`${suite}, without a server`, open, suites[suite], { countsWaiters });
    }
  });
}

class NotInstalled extends Error {}

/** Starts the store's service. If that is not installed, one skipped test says so. */
export async function describeLocalStore(name: keyof typeof sharedStores, ...ways: Access[]) {
  const skip = (why: string): never => {
    throw new NotInstalled(why);
  };
  try {
    const root = await sharedStores[name]({ skip: skip as TestContext["skip"] });
    describeSharedStore(name, root, ways);
  } catch (error) {
    if (!(error instanceof NotInstalled)) throw error;
    test(name, (context) => context.skip(error.message));
  }
}
