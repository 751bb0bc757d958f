/** The rows of the matrix. */
import { lastRelease, type Release } from "../support/releases.ts";
import * as decisions from "./scenarios/decisions.ts";
import * as leader from "./scenarios/leader.ts";
import * as members from "./scenarios/members.ts";
import * as oneStore from "./scenarios/one-store.ts";
import { messageWhileLeaderDies, staleLeaseAfterLeaderDies } from "./scenarios/queues.ts";
import { rollingUpgrade } from "./scenarios/upgrade.ts";
import { isDurable, type Stage } from "./stage.ts";
import type { Topology } from "./topologies.ts";

/** Returns why a topology cannot have the scenario, or false if it can. */
type Need = (topology: Topology) => string | false;

export interface Scenario {
  readonly title: string;
  /** May leave servers down and links cut. */
  readonly run: (stage: Stage) => Promise<void>;
  readonly needs?: readonly Need[];
  /** It gets a cluster of its own, whose servers run this release at first. */
  readonly startsOn?: Release;
}

const noRestart = "a store in memory does not survive a restart";
const restart: Need = ({ islands }) => !islands.some(isDurable) && noRestart;
const restartOfAll: Need = ({ islands }) => !islands.every(isDurable) && noRestart;
const standby: Need = ({ islands }) =>
  islands.some(({ servers }) => servers === 1) && "each island has only one server";
const forwardingStandby: Need = ({ islands }) =>
  islands.every(({ store }) => store === "disk") && "a standby on a local disk does not forward";

function row(title: string, run: Scenario["run"], ...needs: Need[]): Scenario {
  return { title, run, needs };
}

const afterDeciding = (next: Parameters<typeof leader.leaderDiesAfterDeciding>[1]) =>
  row(`the leader dies after deciding; the client ${next}`, (stage) =>
    leader.leaderDiesAfterDeciding(stage, next),
  );

const message = (end: Parameters<typeof messageWhileLeaderDies>[1]) =>
  row(`a message and its state while the leader dies: ${end}`, (stage) =>
    messageWhileLeaderDies(stage, end),
  );

const staleLease = (end: Parameters<typeof staleLeaseAfterLeaderDies>[1]) =>
  row(`a message's stale lease after the leader dies: ${end}`, (stage) =>
    staleLeaseAfterLeaderDies(stage, end),
  );

const queueCase = (title: string, options: Parameters<typeof oneStore.ownerDiesAfterDecision>[1]) =>
  row(
    `the owner dies after a queue's decision: ${title}`,
    (stage) => oneStore.ownerDiesAfterDecision(stage, options),
    standby,
  );

export const scenarios: readonly Scenario[] = [
  row("a follower forwards a decision", leader.forwarding),
  row("an island applies only the leader's outcome", decisions.appliedByTerm),
  row("a hundred commits and rollbacks at once", decisions.decisionsAtOnce),
  row("a lease ends before the commit", decisions.expiryBeatsCommit),
  row("a lease ends on an island that is cut off", decisions.expiryWhileCutOff),
  row("the leader is unreachable but keeps its lease", leader.leaderUnreachable),
  row("the leader freezes", leader.leaderFreezes),
  row("the leader leaves and joins again", members.leaderLeaves),
  row("the leader dies while transactions are pending", leader.leaderDiesWithPending),
  afterDeciding("repeats"),
  afterDeciding("replays"),
  afterDeciding("does nothing"),
  row("the leader dies amid concurrent transactions", decisions.concurrentFanOut),
  row("the only voter dies after deciding", leader.onlyVoterDies, restart),
  message("commit"),
  message("rollback"),
  message("ack"),
  message("expiry"),
  staleLease("rollback"),
  staleLease("expiry"),
  row("a participant is frozen", (stage) => decisions.participantAway(stage, "frozen")),
  row("a participant is down", (stage) => decisions.participantAway(stage, "killed"), restart),
  row("a member crashes", (stage) => members.memberEnds(stage, "kill")),
  row("a member stops", (stage) => members.memberEnds(stage, "stop")),
  row("the registry while a member is down", members.registryWithMemberDown),
  row("a standby takes over a participant", oneStore.standbyTakesOver, standby),
  row("decisions are replayed after a restart", oneStore.islandRestarts, restart),
  queueCase("commit", { state: "commit" }),
  queueCase("rollback", { state: "rollback" }),
  queueCase("stateful commit", { state: "commit", hasState: true }),
  queueCase("mixed keys", { state: "commit", isMixed: true }),
  queueCase("stateful, mixed rollback", { state: "rollback", hasState: true, isMixed: true }),
  row("a consumer is woken after a takeover", oneStore.consumerFollowsTakeover, standby),
  row(
    "a consumer is woken through the other server",
    oneStore.consumerOnOtherServer,
    standby,
    forwardingStandby,
  ),
  row("all servers but one die", leader.quorumLost, restart),
  row("all servers restart", leader.fullRestart, restart),
  {
    title: "a rolling upgrade from the last release under load",
    run: rollingUpgrade,
    needs: [restartOfAll],
    startsOn: lastRelease,
  },
];
