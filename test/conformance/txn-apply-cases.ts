/**
 * Outcomes as a cluster's coordinator sends them, and joining a transaction too late, on every
 * transport and store.
 */
import { systemRandom } from "../../src/platform/random.ts";
import {
  addressOf,
  expect,
  freshKey,
  json,
  type LockdFixture,
  refusal,
  test,
} from "./lockd-suite.ts";

const random = systemRandom();

/** A key with a staged state, its transaction, and how the transaction names it. */
async function staged(fixture: LockdFixture) {
  const txnId = random.xid();
  const lease = await fixture.acquire({ key: freshKey("applied"), txnId });
  await fixture.lockd.update(addressOf(lease), json({ n: 1 }));
  const { participants } = await fixture.lockd.transactions.explain({ txnId });
  const backendHash = participants[0]?.backendHash ?? "";
  const participant = { namespace: lease.namespace, key: lease.key };
  return { txnId, lease, backendHash, participants: [participant] };
}

export function txnApplyCases(fixture: LockdFixture): void {
  test("once a term was seen a term is required, and older ones are refused", async () => {
    const { txnId, lease, participants } = await staged(fixture);
    const { transactions } = fixture.lockd;
    const applied = { txnId, participants, tcTerm: 5 };
    expect(await transactions.apply("commit", applied)).toEqual({ txnId, state: "commit" });
    expect(await fixture.publicText(lease.key)).toBe('{"n":1}');
    const without = { txnId, participants };
    expect(await refusal(transactions.apply("commit", without))).toBe("tc_term_required");
    const older = transactions.apply("commit", { ...without, tcTerm: 4 });
    expect(await refusal(older)).toBe("tc_term_stale");
    expect(await transactions.apply("commit", { ...without, tcTerm: 6 })).toEqual({
      txnId,
      state: "commit",
    });
    const other = transactions.apply("rollback", { ...without, tcTerm: 6 });
    expect(await refusal(other)).toBe("txn_conflict");
    expect((await fixture.lockd.describe({ key: lease.key })).version).toBe(1);
  });

  test("a decision meant for another store is not applied", async () => {
    const { txnId, lease, participants, backendHash } = await staged(fixture);
    const { transactions } = fixture.lockd;
    const foreign = { txnId, participants, tcTerm: 1, targetBackendHash: "f".repeat(64) };
    expect(backendHash).not.toBe("");
    expect(await refusal(transactions.apply("commit", foreign))).toBe("txn_backend_mismatch");
    expect(await fixture.publicText(lease.key)).toBeUndefined();
    const ours = { ...foreign, targetBackendHash: backendHash };
    expect(await transactions.apply("commit", ours)).toEqual({ txnId, state: "commit" });
    expect(await fixture.publicText(lease.key)).toBe('{"n":1}');
  });

  test("a decided transaction takes no more keys", async () => {
    const { txnId } = await staged(fixture);
    const late = await fixture.acquire({ key: freshKey("late"), txnId });
    const { transactions } = fixture.lockd;
    // A participant in another store is unreachable, so the record stays decided but unfinished.
    const elsewhere = { namespace: "default", key: "elsewhere", backendHash: "0".repeat(64) };
    const commit = { txnId, state: "commit", participants: [elsewhere] };
    expect(await refusal(transactions.decide(commit))).toBe("txn_fanout_failed");
    const before = await transactions.explain({ txnId });
    expect(before).toMatchObject({ state: "commit", record: "recorded" });
    expect(await refusal(fixture.lockd.update(addressOf(late), json({})))).toBe("txn_conflict");
    const pending = { txnId, state: "pending", participants: [{ ...elsewhere, key: "more" }] };
    // Without a term, the recorded decision is returned.
    expect(await transactions.decide(pending)).toEqual({ txnId, state: "commit" });
    const names = (explanation: typeof before) => explanation.participants.map(({ key }) => key);
    expect(names(await transactions.explain({ txnId }))).toEqual(names(before));
    expect(await fixture.publicText(late.key)).toBeUndefined();
  });
}
