/**
 * Directed runs ("plays"), for situations that random faults take too long to bring about. Unless a
 * play says otherwise, every server believes that it is the leader. All end like any other run.
 */
import type { Outcome } from "../../../src/api/islands.ts";
import { departurePlays } from "./departure-plays.ts";
import { leaderlessPlays } from "./leaderless-plays.ts";
import type { Play } from "./simulation.ts";

const three = { joins: { a: "abc", b: "abc", c: "abc" } };
/** The fourth has no vote. */
const four = { joins: { a: "abcd", b: "abcd", c: "abcd", d: "abcd" } };
const newcomer = { joins: { ...three.joins, d: "d" } };
const forgetful = { retentionSeconds: 30, forgetIntervalMs: 1_000 };

function play(layout: Play["layout"], run: Play["run"]): Play {
  return { layout, run };
}

/** A commit is decided and nobody knows; then c, which has not voted, gives its part up. */
function unheardCommit(how: "asks" | "lapses"): Play {
  return play(three, async (on) => {
    await on.agreed("abc");
    const transfer = await on.staged("ac", 2);
    await on.decideUnnoticed(transfer, "commit", "ab");
    if (how === "asks") return transfer.decide(on.at("c"), "rollback");
    return on.clients.begin().enter(on.at("c"), "y", 0);
  });
}

/** A commit and another server's request for a promise reach b at about the same time. */
const race = play(three, async (on) => {
  await on.agreed("abc");
  const transfer = await on.staged("ac");
  const waiting = on.hold("ac", "b", "vote");
  on.cut("a");
  void transfer.decide(on.at("a"), "commit");
  const rollback = transfer.decide(on.at("c"), "rollback");
  await on.wait(100);
  waiting.open();
  await rollback;
});

/** Two servers are in their first round at once; only one of them has seen an accepted commit. */
const sameRound = play(three, async (on) => {
  await on.agreed("abc");
  const transfer = await on.staged("ac");
  const apart = on.cut("a");
  await transfer.decide(on.at("a"), "commit");
  const proposal = on.hold("c", "b", "proposal");
  const rollback = transfer.decide(on.at("c"), "rollback");
  await on.wait(100);
  apart.lift();
  on.cut("a", "c");
  on.hold("a", "b", "outcome");
  void transfer.decide(on.at("a"), "rollback");
  await on.wait(100);
  proposal.open();
  await rollback;
});

/** Of the two voters that have accepted a commit, one is cut off and the other loses its votes. */
function lostVote(how: "emptied" | "restored"): Play {
  return play(three, async (on) => {
    await on.agreed("abc");
    const backup = on.operator.backUp(on.at("b"));
    const transfer = await on.staged("ac");
    await on.decideUnnoticed(transfer, "commit", "ab");
    if (how === "emptied") on.operator.empty(on.at("b"));
    else on.operator.restore(on.at("b"), backup, false);
    await on.decideWithRetries(transfer, "c", "rollback");
  });
}

/** A copy from the time when b was alone is put back, and cannot reach the others. */
const oldCopy = play({ joins: { a: "a", b: "b" } }, async (on) => {
  await on.agreed("b");
  const backup = on.operator.backUp(on.at("b"));
  on.rejoin("b", "ab");
  await on.agreed("ab");
  const transfer = await on.staged("a");
  on.cut("b");
  on.operator.restore(on.at("b"), backup, false);
  await transfer.decide(on.at("a"), "commit");
  await on.decideWithRetries(transfer, "b", "rollback");
});

/** The new voter commits. Then a, which has missed the change, asks the earlier voters. */
const staleVoters = play(four, async (on) => {
  await on.agreed("abcd");
  const transfer = await on.staged("ad");
  on.cut("a", "d");
  on.hold("abc", "abcd", "poll");
  on.hold("d", "abc", "outcome");
  await on.nameVoters("d", "d");
  await transfer.decide(on.at("d"), "commit");
  await transfer.decide(on.at("a"), "rollback");
});

/** An outcome is decided and nobody knows; all voters are replaced, and asked for the other one. */
function replacedVoters(decided: Outcome, asked: Outcome): Play {
  return play(four, async (on) => {
    await on.agreed("abcd");
    const transfer = await on.staged("cd");
    await on.decideUnnoticed(transfer, decided, "cb");
    on.hold("b", "acd", "vote");
    await on.nameVoters("d", "dvw");
    await on.decideWithRetries(transfer, "d", asked);
  });
}

/** Only a knows of a; it bootstraps with all three, while b bootstraps with c. */
const rivalFounders = play({ joins: { a: "abc", b: "bc", c: "bc" } }, async (on) => {
  on.hold("a", "b", "membership");
  on.hold("b", "a");
  const bootstrap = on.hold("a", "bc", "book");
  const poll = on.hold("b", "c", "poll");
  on.hold("abc", "bc", "admit");
  await on.until(() => on.at("a").disk.acceptorState?.config !== undefined);
  poll.open();
  await on.until(() => on.at("b").disk.acceptorState?.config !== undefined);
  bootstrap.open();
  await on.wait(100);
  on.cut("b");
  await on.wait(1_000);
  const transfer = on.clients.begin();
  await transfer.decide(on.at("b"), "rollback");
  await transfer.decide(on.at("a"), "commit");
});

/** One transaction is held for long. A late request about another arrives at d, which lags. */
const lateQuestion = play({ ...four, ...forgetful, retentionSeconds: 10 }, async (on) => {
  await on.agreed("abcd");
  on.hold("d", "abc", "poll");
  on.hold("abc", "d", "outcome");
  const silent = on.hold("d", "abc");
  const transfer = await on.staged("ab");
  await transfer.decide(on.at("a"), "commit");
  await on.staged("bc", 15);
  await on.wait(35_000);
  silent.lift();
  await transfer.decide(on.at("d"), "rollback");
});

/**
 * While d joins with a recent transaction, a does not learn of it and keeps raising the watermark.
 */
function staleForgetting(isNamingSlow: boolean): Play {
  return play({ ...newcomer, ...forgetful }, async (on) => {
    await on.agreed("abc");
    on.cut("a", "d");
    on.hold("a", "bc", "poll");
    on.hold("bc", "a");
    if (isNamingSlow) on.hold("bc", "bc", "next");
    await on.staged("d");
    on.rejoin("d", "bcd");
    await on.wait(45_000);
  });
}

/** A lone island commits one transaction, holds another for `heldMs`, and then joins. */
function arrival(heldMs: number): Play {
  return play({ ...newcomer, ...forgetful }, async (on) => {
    await on.agreed("abc");
    const transfer = await on.staged("d");
    await transfer.decide(on.at("d"), "commit");
    await on.staged("d", 50);
    await on.wait(heldMs);
    on.rejoin("d", "abcd");
    await on.agreed("abcd");
    await transfer.decide(on.at("a"), "rollback");
  });
}

/** Before it has joined, c is asked for one outcome under another's lead, and for one alone. */
const foreignLeader = play(
  { joins: { a: "ab", b: "ab", c: "c" }, allLead: false, leaseMs: 3_000 },
  async (on) => {
    await on.agreed("ab");
    const transfer = await on.staged("c");
    await on.until(() => on.at("a").leads || on.at("b").leads);
    for (const kind of ["book", "outcome"] as const) on.hold("ab", "c", kind);
    on.holdResponses("ab", "c", "decision");
    on.rejoin("c", "abc");
    await on.wait(10_000);
    await transfer.decide(on.at("c"), "rollback");
    on.cut("c");
    await on.wait(10_000);
    await transfer.decide(on.at("c"), "commit");
  },
);

/** An invitation from a reaches b after b has admitted c. */
const lateInvitation = play({ joins: { a: "a", b: "b", c: "c" } }, async (on) => {
  await on.agreed("a");
  const invitation = on.hold("a", "b", "admit");
  on.hold("b", "a");
  on.cut("a", "c");
  on.rejoin("a", "ab");
  await on.until(() => invitation.held.length > 0);
  on.rejoin("c", "bc");
  await on.agreed("bc");
  invitation.open();
  await on.wait(100);
});

/** Only c and the lost majority knew of a commit, and c was restored to the time before it. */
const forgottenCommit = play(three, async (on) => {
  await on.agreed("abc");
  const transfer = await on.staged("c");
  const backup = on.operator.backUp(on.at("c"));
  await transfer.decide(on.at("c"), "commit");
  const silence = on.hold("ab", "c");
  on.operator.restore(on.at("c"), backup, false);
  for (const name of "ab") on.operator.giveUp(on.at(name));
  silence.lift();
  on.stage.oracle.keepOnly(["c"]);
  await on.wait(5_000);
  await on.operator.recover(on.at("c"));
});

/** The proposal to make d the only voter is delayed, and d is moved before it arrives. */
const lateSuccessor = play(four, async (on) => {
  await on.agreed("abcd");
  const proposal = on.hold("d", "abc", "successor");
  await on.operator.nameVoters(on.at("d"), "d");
  proposal.lift();
  on.operator.move(on.at("d"));
  proposal.held[0]?.();
  await on.wait(4_000);
  await on.operator.nameVoters(on.at("a"), "b");
});

export const plays = {
  ...leaderlessPlays,
  ...departurePlays,
  unheardCommit: unheardCommit("asks"),
  lapsedLease: unheardCommit("lapses"),
  emptiedVoter: lostVote("emptied"),
  restoredVoter: lostVote("restored"),
  commitHandedOver: replacedVoters("commit", "rollback"),
  rollbackHandedOver: replacedVoters("rollback", "commit"),
  staleForgetting: staleForgetting(false),
  slowNaming: staleForgetting(true),
  arrival: arrival(0),
  lateArrival: arrival(40_000),
  race,
  sameRound,
  oldCopy,
  staleVoters,
  rivalFounders,
  lateQuestion,
  foreignLeader,
  lateInvitation,
  forgottenCommit,
  lateSuccessor,
};
