/** All that is tested on a real store: here on local services, in `test/cloud` on an account. */
import { describe, type TestContext, test } from "vitest";
import { type SharedStore, sharedStores, storeBelow } from "../../support/shared-stores.ts";
import { describeLockd } from "../lockd-suite.ts";
import { type SuiteName, suites } from "../suites.ts";
import { describeCleanUp } from "./clean-up-cases.ts";
import { describeForUpdate } from "./for-update-cases.ts";
import { openServer } from "./open-store.ts";
import { describeRecovery } from "./recovery-cases.ts";

/** Each suite gets a store of its own below `root`. `wire` is how the suites reach their server. */
export function describeSharedStore(name: string, root: SharedStore, wire: Wire = "never"): void {
  describe(name, () => {
    describeRecovery(storeBelow(root, "recovery"));
    describeForUpdate(storeBelow(root, "for-update"));
    describe.concurrent("clean-up", () => describeCleanUp(storeBelow(root, "clean-up")));
    for (const suite of Object.keys(suites) as SuiteName[]) {
      describeLockd(suite, () => openServer(storeBelow(root), { wire }), suites[suite]);
    }
  });
}

type Wire = "first" | "never";

class NotInstalled extends Error {}

/** Starts the store's service. If that is not installed, one skipped test says so. */
export async function describeLocalStore(name: keyof typeof sharedStores, wire?: Wire) {
  const skip = (why: string): never => {
    throw new NotInstalled(why);
  };
  try {
    const root = await sharedStores[name]({ skip: skip as TestContext["skip"] });
    describeSharedStore(name, root, wire);
  } catch (error) {
    if (!(error instanceof NotInstalled)) throw error;
    test(name, (context) => context.skip(error.message));
  }
}
