/** All samples by name. A fixture's notes have these names, so they must not change. */
import assert from "node:assert/strict";
import { type Release, releases } from "../../support/releases.ts";
import { keySamples } from "./keys.ts";
import { queueSamples } from "./queues.ts";
import {
  acquire,
  assertGoesOn,
  assertHas,
  commit,
  type Sample,
  sample,
  stateOf,
} from "./sample.ts";
import { assertOutcome, stageTransaction, transactionSamples } from "./transactions.ts";

/** These need more than calls, so `make/fill-store.ts` stores each at a step of its own. */
export const stepSamples = {
  "a restored key, and the restore's floor": sample({
    since: "0.2.0",
    store: (lockd) => commit(lockd, "restored", "from a backup"),
    async check(lockd, last) {
      assert.equal(await stateOf(lockd, "restored"), "from a backup");
      // The store that was lost may have granted any key after its backup.
      assert((await acquire(lockd, "never-granted")).fencingToken > 1_000);
      await assertGoesOn(lockd, last);
    },
  }),
  "a retention, and the floors of a deleted key": sample({
    since: "0.4.0",
    async store(lockd) {
      const namespace = "retained";
      await lockd.queries.setNamespaceConfig({ namespace, retentionSeconds: 1 });
      const { version } = await commit(lockd, "deleted", {}, { namespace });
      const lease = await acquire(lockd, "deleted", { namespace });
      await lockd.remove(lease);
      await lockd.release(lease);
      return { ...lease, version };
    },
    async check(lockd, last) {
      assertHas(await lockd.queries.namespaceConfig({ namespace: "retained" }), {
        retentionSeconds: 1,
      });
      await assertGoesOn(lockd, last);
    },
  }),
  "the last commit before a crash": sample({
    since: "0.1.0",
    store: (lockd) => commit(lockd, "last-commit", "durable"),
    async check(lockd, last) {
      assert.equal(await stateOf(lockd, "last-commit"), "durable");
      await assertGoesOn(lockd, last);
    },
  }),
  "a commit that is decided, but not applied": sample({
    since: "0.1.0",
    store: (lockd) => stageTransaction(lockd, "decided"),
    async check(lockd, txnId) {
      assertHas(await lockd.transactions.replay({ txnId }), { state: "commit" });
      await assertOutcome(lockd, "decided", "commit");
    },
  }),
};

const samples: Record<string, Sample> = {
  ...stepSamples,
  ...keySamples,
  ...queueSamples,
  ...transactionSamples,
};

export function isSince(release: Release, since: string): boolean {
  const first = releases.indexOf(since as Release);
  return first !== -1 && releases.indexOf(release) >= first;
}

export function samplesOf(release: Release): [name: string, sample: Sample][] {
  return Object.entries(samples).filter(([, { since }]) => isSince(release, since));
}
