/** Queries beside transactions. */
import { addressOf, expect, json, type LockdFixture, test } from "./lockd-suite.ts";
import { Dataset } from "./query-cases.ts";

export function queryTxnCases(fixture: LockdFixture): void {
  test.each(["commit", "rollback"])(
    "a prepared transaction shows nothing, and whole or not at all after %s",
    async (end) => {
      const dataset = await Dataset.scanned(fixture);
      const { namespace, lockd } = dataset;
      const unused = await dataset.lease("unused");
      await lockd.release(unused);
      const txnId = unused.txnId ?? "";
      for (const key of ["a", "b"]) {
        const request = { namespace, key, owner: "w", ttlSeconds: 600, blockSeconds: -1, txnId };
        await lockd.update(addressOf(await lockd.acquire(request)), json({ n: 1 }));
      }
      const prepared = await lockd.transactions.decide({ txnId, state: "prepare" });
      expect([prepared.state, await dataset.keys("/n=1")]).toEqual(["pending", []]);
      await lockd.transactions.decide({ txnId, state: end });
      expect(await dataset.keys("/n=1")).toEqual(end === "commit" ? ["a", "b"] : []);
    },
  );
}
