/** Decisions in the stream of changes, on every transport and store. */
import { systemRandom } from "../../src/platform/random.ts";
import { addressOf, expect, freshKey, json, type LockdFixture, test } from "./lockd-suite.ts";
import { ChangeReader } from "./observation-cases.ts";

const random = systemRandom();

export function txnWatchCases(fixture: LockdFixture): void {
  test("a decision is reported once to a watcher of its transaction", async () => {
    for (const rollback of [false, true]) {
      const txnId = random.xid();
      const reader = await ChangeReader.ready(fixture, { txnId });
      const leases = [];
      for (const name of ["a", "b"]) {
        const lease = await fixture.acquire({ key: freshKey(name), txnId });
        await fixture.lockd.update(addressOf(lease), json({ n: 1 }));
        leases.push(addressOf(lease));
      }
      const last = await fixture.acquire({ key: freshKey("last"), txnId });
      // A stream that polls reports the end of a lease only if it saw the lease.
      await reader.until((events) =>
        events.some(({ kind, key }) => kind === "lease_granted" && key === last.key),
      );
      expect(reader.kinds).not.toContain("txn_decided");
      const [first] = leases;
      if (first !== undefined) await fixture.lockd.release({ ...first, rollback });
      await reader.until((events) => events.some(({ kind }) => kind === "txn_decided"));
      const outcome = rollback ? "rollback" : "commit";
      // Neither a repeated decision nor another transaction's produces an event.
      await fixture.lockd.transactions.decide({ txnId, state: outcome });
      await fixture.lockd.transactions.decide({ txnId: random.xid(), state: "commit" });
      await fixture.lockd.release(addressOf(last));
      await reader.until((events) =>
        events.some(({ kind, key }) => kind === "lease_released" && key === last.key),
      );
      const reported = reader.events.filter(({ kind }) => kind === "txn_decided");
      expect(reported).toMatchObject([{ txnId, outcome }]);
      expect(reported[0]?.atUnixMs).toBeGreaterThan(Date.now() - 60_000);
      await reader.stop();
    }
  });
}
