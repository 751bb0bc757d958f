/** Directed runs with one elected leader, which the other islands come to suspect. */
import type { DecideRequest } from "../../../src/api/transactions.ts";
import type { FanOutSettings as FanOut } from "../../../src/features/islands/ports/peers.ts";
import type { Director } from "./director.ts";
import { failures, type Outage, survive } from "./outages.ts";
import type { Play } from "./simulation.ts";
import type { Transfer } from "./transfer.ts";
import { fanOuts } from "./troubles.ts";

type Named = DecideRequest["participants"];

interface Roles {
  readonly leader: string;
  readonly one: string;
  readonly two: string;
}

function play(
  run: (on: Director, roles: Roles) => Promise<unknown>,
  fanOut: FanOut = fanOuts.long,
): Play {
  return {
    layout: { joins: { a: "abc", b: "abc", c: "abc" }, allLead: false, fanOut },
    async run(on) {
      await on.agreed("abc");
      const leaderOf = () => on.stage.servers.find(({ leads }) => leads)?.name;
      await on.until(() => leaderOf() !== undefined);
      // The others learn of the leader, and ask the voters about its term.
      await on.wait(1_000);
      const leader = leaderOf() ?? "";
      const [one = "", two = ""] = "abc".replace(leader, "");
      return run(on, { leader, one, two });
    },
  };
}

/** The error code of a request to commit that names the cluster; undefined if it succeeds. */
async function commit(on: Director, name: string, request: DecideRequest) {
  const server = on.at(name);
  const clusterId = server.disk.acceptorState?.config?.clusterId;
  const reply = await on.stage.call(server, "decide", ({ transactions }) =>
    transactions.decide({ state: "commit", clusterId, txnLocal: false, ...request }),
  );
  return "error" in reply ? reply.error.code : undefined;
}

function isHeld(on: Director, name: string, { txnId }: Transfer): boolean {
  return on.at(name).disk.held.includes(txnId);
}

/**
 * The suspected leader has decided to commit, and an island that has not voted wants a rollback.
 */
const suspectedCommit = play(async (on, { leader, one, two }) => {
  const transfer = await on.staged(leader + two);
  await on.decideUnnoticed(transfer, "commit", leader + one);
  transfer.namesCluster = true;
  await transfer.decide(on.at(two), "rollback");
});

/** A request that must wait for the leader reaches an island that suspects it. */
function leaderOnly(request: Partial<DecideRequest>): Play {
  return play(async (on, { leader, one, two }) => {
    const { txnId } = await on.staged(one + two);
    on.at(leader).reboot(5_000);
    await on.wait(1_500);
    const code = await commit(on, one, { txnId, ...request });
    const isRefused = code === "tc_not_leader" && on.stage.oracle.outcomeOf(txnId) === undefined;
    on.check("leader only", isRefused, `${JSON.stringify(request)} got ${code ?? "a commit"}`);
  });
}

/** A server that has left knows no leader, and could still reach the voters. */
const departedServer = play(async (on, { one, two }) => {
  const { txnId } = await on.staged(one + two);
  await on.at(one).leave();
  const code = await commit(on, one, { txnId });
  const isRefused = code === "tc_unavailable" && on.stage.oracle.outcomeOf(txnId) === undefined;
  on.check("leader only", isRefused, `a server that has left answered ${code ?? "commit"}`);
  on.at(one).reboot(100);
});

/** The commit reaches the other participant late, but the caller is not answered before that. */
function slowParticipant(delayMs: number, participants: (name: string) => Named, fanOut?: FanOut) {
  return play(async (on, { leader, one, two }) => {
    const transfer = await on.staged(one + two);
    on.at(leader).reboot(10_000);
    await on.wait(1_500);
    const slow = [on.hold(one, two, "outcome"), on.hold(two, one, "vote")];
    on.stage.scheduler.after(delayMs, () => {
      for (const gate of slow) gate.open();
    });
    const code = await commit(on, one, { txnId: transfer.txnId, participants: participants(two) });
    const isApplied = code === undefined && !isHeld(on, two, transfer);
    on.check("applied when answered", isApplied, `${one} answered ${code ?? "commit"}`);
  }, fanOut);
}

const named = (backendHash: string): Named => [{ namespace: "default", key: "y", backendHash }];
/** As with explicit `--tc-fanout-*` settings: a client waits for all attempts. */
const patient = { ...fanOuts.long, clientWaitMs: undefined };

/** The leader works, and a participant freezes. The caller soon hears that the commit stands. */
const frozenParticipant = play(async (on, { leader, two }) => {
  const { txnId } = await on.staged(leader + two);
  const thaw = failures.frozen(on.stage, on.at(two));
  const code = await Promise.race([commit(on, leader, { txnId }), on.wait(3_000)]);
  on.check("no pause", code === "txn_fanout_failed", `after 3 s the answer is ${code}`);
  thaw();
});

/** An island that has heard nothing of a rollback is asked to join that transaction. */
const lateJoin = play(async (on, { leader, one, two }) => {
  const transfer = await on.staged(one);
  on.hold(leader + one, two);
  await transfer.decide(on.at(one), "rollback");
  on.at(leader).reboot(10_000);
  const hasJoined = await transfer.enter(on.at(two), "y", 0);
  on.check("no late join", !hasJoined, `${two} has staged a part after the rollback`);
});

/** The leader freezes between its promises and its proposal, so the first ballot is refused. */
const contestedBallot = play(async (on, { leader, one, two }) => {
  const transfer = await on.staged(one + two);
  on.hold(leader, one, "vote");
  on.hold(leader, two, "proposal");
  void transfer.decide(on.at(leader), "rollback");
  await on.wait(100);
  on.cut(leader);
  void commit(on, one, { txnId: transfer.txnId });
  await on.wait(2_500);
  on.check("no pause", !isHeld(on, one, transfer), "a refused ballot waits for the silent voter");
});

/** The leader dies after the decision; one participant has voted, and the other knows nothing. */
const unannouncedCommit = play(async (on, { leader, one, two }) => {
  const transfer = await on.staged(one + two);
  await on.decideUnnoticed(transfer, "commit", leader + one);
  await on.wait(2_000);
  const isHeldAnywhere = [one, two].some((name) => isHeld(on, name, transfer));
  on.check("no pause", !isHeldAnywhere, "a decided commit waits for the next leader");
});

/** The leader changes the voters and freezes. An island that had no part in that is asked next. */
const missedChange = play(async (on, { leader, one, two }) => {
  await on.operator.nameVoters(on.at(leader), `${leader}vw`);
  await on.wait(6_000);
  const transfer = await on.staged(one + two);
  const polls = on.hold(one, leader + two, "poll");
  await on.operator.nameVoters(on.at(leader), `${leader}${two}v`);
  on.cut(leader);
  polls.lift();
  void commit(on, one, { txnId: transfer.txnId });
  await on.wait(3_000);
  on.check("no pause", !isHeld(on, one, transfer), "the new voters are learned by a slow poll");
});

export function outage(outage: Outage): Play {
  return play((on) => survive(on, outage));
}

export const leaderlessPlays = {
  forwardedRequest: leaderOnly({ forwarded: "1" }),
  unnamedCluster: leaderOnly({ clusterId: undefined }),
  namedParticipant: slowParticipant(4_000, named, patient),
  unnamedParticipant: slowParticipant(300, () => []),
  frozenLeader: outage({ how: "frozen" }),
  fullLeader: outage({ how: "full" }),
  suspectedCommit,
  missedChange,
  frozenParticipant,
  departedServer,
  lateJoin,
  contestedBallot,
  unannouncedCommit,
};
