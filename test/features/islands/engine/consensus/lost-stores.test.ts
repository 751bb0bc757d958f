import { describe, expect, it } from "vitest";
import type { TxnVote, Voter } from "../../../../../src/api/islands.ts";
import { Records } from "../../../../../src/engine/records/records.ts";
import { Acceptor } from "../../../../../src/features/islands/engine/consensus/acceptor.ts";
import {
  applyConfig,
  joinCluster,
  openState,
  startVoting,
  voteRefusal,
} from "../../../../../src/features/islands/engine/consensus/acceptor-state.ts";
import { VoteRecords } from "../../../../../src/features/islands/engine/consensus/vote-records.ts";
import {
  bootstrapConfig,
  recoveryConfig,
  successor,
} from "../../../../../src/features/islands/engine/consensus/voters.ts";
import { ManualClock } from "../../../../support/manual-clock.ts";
import { ScriptedStore } from "../../../../support/scripted-store.ts";
import { countingRandom } from "../../../../support/test-engine.ts";

const voter = (name: string): Voter => ({ storeId: name, backendHash: name });
const a = voter("a");
const b = voter("b");
const c = voter("c");
const first = bootstrapConfig([a, b, c]);

function voting({ storeId, backendHash }: Voter) {
  const opening = { place: "", backendHash, isRestored: false, isOnly: false, newId: storeId };
  return startVoting(applyConfig(openState(undefined, opening), first), first);
}

it("a voter refuses a rival founder that names it in the same epoch", () => {
  const request = { storeId: "b", epoch: 1, clusterId: first.clusterId };
  expect(voteRefusal(voting(b), request)).toBeUndefined();
  expect(voteRefusal(voting(b), { ...request, clusterId: "c" })?.message).toMatch(
    /another cluster/,
  );
});

describe("after a recovery", () => {
  const anew = recoveryConfig(first, [c]);

  it("a lost store voids its votes, also if it first hears of a later epoch", () => {
    const namedAgain = successor(successor(anew, { voters: [a, b, c] }), {});
    expect(applyConfig(voting(a), namedAgain).voidBefore).toBeGreaterThan(0);
    expect(applyConfig(voting(c), anew).voidBefore).toBe(0);
  });

  it("a late page of an earlier handover is refused", async () => {
    const store = new ScriptedStore();
    const records = new Records({ store, clock: new ManualClock(), random: countingRandom() });
    const acceptor = new Acceptor(new VoteRecords(store, records));
    await acceptor.votes.changeAcceptorState(() => startVoting(applyConfig(voting(c), anew), anew));
    const ballot = [9, "0".repeat(16)] as const;
    const txnId = countingRandom().xid();
    const votes: TxnVote[] = [{ txnId, promised: ballot, accepted: { ballot, state: "commit" } }];
    await expect(acceptor.book({ storeId: "c", config: first, votes })).rejects.toThrow(/recovery/);
    expect((await acceptor.book({ storeId: "c" })).votes).toEqual([]);
  });
});

describe("when one island is left", () => {
  const left = successor(first, { islands: ["a"], voters: [a] });
  const config = bootstrapConfig([voter("d"), a, b]);
  const invitation = { config, joinsFrom: 0, votesFrom: 0, newId: "new" };

  it("it comes over to others only when it has taken over the earlier votes", () => {
    const knowing = applyConfig(voting(a), left);
    expect(() => joinCluster(knowing, invitation)).toThrow(/has others/);
    expect(joinCluster(startVoting(knowing, left), invitation).storeId).toBe("new");
  });

  it("a removed one does not take itself for alone", () => {
    expect(() => joinCluster(applyConfig(voting(b), left), invitation)).toThrow(/has others/);
  });
});
