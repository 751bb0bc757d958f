/** Samples of local transactions, in each of their states. */
import assert from "node:assert/strict";
import type { Lockd } from "../../../src/api/lockd.ts";
import { assertHas, drain, long, sample, stage, stateOf, takeOne } from "./sample.ts";

/** Changes two keys, takes a job and sends one. The keys and the queue begin with `name`. */
export async function stageTransaction(lockd: Lockd, name: string): Promise<string> {
  const { txnId } = await stage(lockd, `${name}/a`, "a");
  await stage(lockd, `${name}/b`, "b", { txnId });
  await lockd.queues.enqueue({ queue: name }, Buffer.from("taken"));
  await takeOne(lockd, name, { txnId });
  await lockd.queues.enqueue({ queue: name, txnId }, Buffer.from("sent"));
  return txnId;
}

export async function assertOutcome(lockd: Lockd, name: string, state: "commit" | "rollback") {
  const effects = [
    await stateOf(lockd, `${name}/a`),
    await stateOf(lockd, `${name}/b`),
    await drain(lockd, name),
  ];
  const expected = { commit: ["a", "b", ["sent"]], rollback: [undefined, undefined, ["taken"]] };
  assert.deepEqual(effects, expected[state]);
}

const unfinished = (since: "0.1.0" | "0.3.0", name: string, decider?: string) =>
  sample({
    since,
    expires: true,
    async store(lockd) {
      const txnId = await stageTransaction(lockd, name);
      const expiresAtUnix = Math.floor(Date.now() / 1_000) + long;
      await lockd.transactions.decide({ txnId, state: "pending", expiresAtUnix, decider });
      return txnId;
    },
    async check(lockd, txnId, { isRestored }) {
      if (isRestored) assertHas(await lockd.transactions.explain({ txnId }), { state: "rollback" });
      else {
        const found = await lockd.transactions.explain({ txnId });
        assert.deepEqual(
          [found.state, found.decider, found.participants.length],
          ["pending", decider, 4],
        );
        assert.equal(await stateOf(lockd, `${name}/a`), undefined);
        await lockd.transactions.decide({ txnId, state: "commit", decider });
      }
      await assertOutcome(lockd, name, isRestored ? "rollback" : "commit");
    },
  });

export const transactionSamples = {
  "an undecided transaction": unfinished("0.1.0", "undecided"),
  "a prepared transaction": unfinished("0.3.0", "prepared", "postgres:1:shop"),
  "the marker of a finished transaction": sample({
    since: "0.1.0",
    expires: true,
    async store(lockd) {
      const txnId = await stageTransaction(lockd, "finished");
      await lockd.transactions.decide({ txnId, state: "commit" });
      return txnId;
    },
    async check(lockd, txnId) {
      assertHas(await lockd.transactions.explain({ txnId }), { state: "commit" });
      assertHas(await lockd.transactions.decide({ txnId, state: "rollback" }), { state: "commit" });
      await assertOutcome(lockd, "finished", "commit");
    },
  }),
};
