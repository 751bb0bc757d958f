/** The rules by which islands agree, each taken away. */
import path from "node:path";
import type { Patch, Sources } from "../patched-source.ts";
import { machinePlay } from "./machine-plays.ts";
import { plays } from "./plays.ts";
import type { Play } from "./simulation.ts";

export const islandSources: Sources = {
  folder: path.join(import.meta.dirname, "../../../src"),
  roots: [
    "engine/engine",
    "features/islands/engine/commit/island-code",
    "features/islands/engine/membership/server-node",
  ],
  isCopied: (file) =>
    /^engine\/((core-)?engine$|transactions\/)|\/(consensus|commit|membership)\//.test(file),
};

export interface IslandMutant {
  readonly name: string;
  readonly bug: string;
  /** Where it shows soonest. */
  readonly play: Play;
  readonly patches: readonly Patch[];
}

const ballots = "features/islands/engine/consensus/ballots";
const acceptor = "features/islands/engine/consensus/acceptor";
const proposer = "features/islands/engine/consensus/proposer";
const state = "features/islands/engine/consensus/acceptor-state";
const reconfiguration = "features/islands/engine/consensus/reconfiguration";
const admission = "features/islands/engine/consensus/admission";
const watermarks = "features/islands/engine/consensus/watermarks";
const resolutions = "features/islands/engine/commit/resolutions";
const router = "features/islands/engine/commit/distributed-router";
const leaderCalls = "features/islands/engine/commit/leader-calls";
const fanOut = "features/islands/engine/commit/fan-out";
const knownServers = "features/islands/engine/membership/known-servers";

export const islandMutants: readonly IslandMutant[] = [
  {
    name: "majority",
    bug: "one voter's word decides",
    play: plays.unheardCommit,
    patches: [[proposer, "majorityOf(voters)", "1"]],
  },
  {
    name: "firstBallot",
    bug: "a rollback is proposed without promises too",
    play: plays.unheardCommit,
    patches: [
      [proposer, 'wanted === "commit"', "true"],
      ["features/islands/engine/consensus/checked-votes", 'state !== "rollback" ||', "true ||"],
    ],
  },
  {
    name: "ownBallot",
    bug: "a ballot is only its round",
    play: plays.sameRound,
    patches: [[ballots, "half() + half()", '"0".repeat(16)']],
  },
  {
    name: "takeUp",
    bug: "an attempt proposes what it wants, whatever the promises name",
    play: plays.unheardCommit,
    patches: [[proposer, "highest(promises)", "highest([])"]],
  },
  {
    name: "keepPromise",
    bug: "a voter accepts what is below its promise",
    play: plays.race,
    patches: [[ballots, "if (order < 0)", "if (order < 0 && !state)"]],
  },
  {
    name: "atomicVote",
    bug: "a vote is read in one step and written in another",
    play: plays.race,
    patches: [
      [
        acceptor,
        "const votes: api.TxnVote[] = [];\n    for (const some",
        `const read = (view) => ({ txnId }) =>
          this.votes.vote(view, this.#acceptorState(view), txnId);
        const keep = (view) => ({ kind: "keep", result: entries.map(read(view)) });
        request = { ...request, seen: await this.votes.records.change(keep) };
        const votes = []; for (const some`,
      ],
      [
        acceptor,
        "this.votes.vote(batch, acceptorState, entry.txnId)",
        "request.seen[known.indexOf(entry)]",
      ],
    ],
  },
  {
    name: "ask",
    bug: "an island rolls back what a lapsed lease has staged without asking",
    play: plays.lapsedLease,
    patches: [
      [resolutions, "distributed.resolve(request)", "distributed.learn(request)"],
      [resolutions, "distributed.expire(request)", "distributed.learn(request)"],
    ],
  },
  {
    name: "storeId",
    bug: "an emptied store has the id that it had before",
    play: plays.emptiedVoter,
    patches: [[state, "storeId: newId, place", "storeId: place, place"]],
  },
  {
    name: "location",
    bug: "a copy of a store keeps the vote",
    play: plays.restoredVoter,
    patches: [[state, "stored?.place === place", "stored !== undefined"]],
  },
  {
    name: "oldCopy",
    bug: "a copy from a time alone is alone, whatever its server's list says",
    play: plays.oldCopy,
    patches: [
      [state, "state.config !== undefined || !isOnly", "state.config || !(isOnly || stored)"],
    ],
  },
  {
    name: "oneConfig",
    bug: "a store goes on voting in epochs that it has left",
    play: plays.staleVoters,
    patches: [[state, "epoch === state.config?.epoch && isVoting(state)", "state.votedEpoch > 0"]],
  },
  {
    name: "stopOldVoters",
    bug: "a voter goes on after it was read for its successors",
    play: plays.staleVoters,
    patches: [[acceptor, "now : applyConfig(now, config)", "now : now"]],
  },
  {
    name: "copyMajority",
    bug: "new voters begin with the votes of one earlier voter",
    play: plays.commitHandedOver,
    patches: [
      [reconfiguration, "slice(0, majorityOf(config.voters))", "slice(0, 1)"],
      [reconfiguration, "majorityOf(config.previous)", "1"],
    ],
  },
  {
    name: "copyPromises",
    bug: "new voters take over what was accepted, and no promises",
    play: plays.rollbackHandedOver,
    patches: [[ballots, "([own, other])", "([own, { ...other, promised: firstBallot }])"]],
  },
  {
    name: "bootstrap",
    bug: "a first configuration counts although one of its voters has another",
    play: plays.rivalFounders,
    patches: [[reconfiguration, "if (failures.length > 0)", "if (false)"]],
  },
  {
    name: "watermark",
    bug: "a voter takes what it has forgotten for something new",
    play: plays.lateQuestion,
    patches: [
      [acceptor, "const known = entries.filter(", "const known = entries; entries.filter("],
    ],
  },
  {
    name: "allDone",
    bug: "votes are forgotten while an island holds something as old",
    play: plays.lateQuestion,
    patches: [[watermarks, "open === 0", "true"]],
  },
  {
    name: "watermarkVote",
    bug: "a mark counts without the voters, who know of more islands",
    play: plays.staleForgetting,
    patches: [[watermarks, "await proposer.acceptWatermark(config, watermark);", ""]],
  },
  {
    name: "ownVoters",
    bug: "an island that is alone passes decisions on to whoever leads",
    play: plays.foreignLeader,
    patches: [
      [
        leaderCalls,
        "if (isAlone(config))",
        `if (leader?.isSelf === false) return { term: leader.term, leader: leader.endpoint };
        if (isAlone(config))`,
      ],
      [router, "clusterId === own", "true"],
    ],
  },
  {
    name: "alone",
    bug: "an island comes over although it has taken another in since it was invited",
    play: plays.lateInvitation,
    patches: [
      [state, "!(isAlone(state.config) && isVoting(state))", "false"],
      [state, "invitation.epoch ??", ""],
    ],
  },
  {
    name: "named",
    bug: "an island comes over first, and is named afterwards",
    play: plays.slowNaming,
    patches: [
      [
        "features/islands/engine/consensus/membership-reconciler",
        "[...newcomers, ...returned]",
        "returned",
      ],
      [state, "!config.islands.includes(", "false && ("],
    ],
  },
  {
    name: "outcomes",
    bug: "what a newcomer has decided is not decided again",
    play: plays.arrival,
    patches: [[admission, ".map(decideAgain)", ""]],
  },
  {
    name: "joinWatermarks",
    bug: "an island comes over with a transaction that is older than the marks",
    play: plays.lateArrival,
    patches: [[admission, "isOlder(txnId, joinsFrom)", "false"]],
  },
  {
    name: "suspicion",
    bug: "an island that suspects the leader rolls back without the voters",
    play: plays.suspectedCommit,
    patches: [
      [
        router,
        "const remote = await remoteParts(",
        'if (state === "rollback") return this.learn(request); const remote = await remoteParts(',
      ],
    ],
  },
  {
    name: "forwarded",
    bug: "an island coordinates by itself for a request that was forwarded to it",
    play: plays.forwardedRequest,
    patches: [[router, "leaderRouteOf(this.#requireIsland())", "routeOf(this.#requireIsland())"]],
  },
  {
    name: "namesCluster",
    bug: "a decision that names no cluster does without the leader",
    play: plays.unnamedCluster,
    patches: [
      [
        "features/islands/engine/commit/island-transactions",
        "needsLeader: clusterId === undefined",
        "needsLeader: false",
      ],
    ],
  },
  {
    name: "departed",
    bug: "a server that has left coordinates by itself",
    play: plays.departedServer,
    patches: [[leaderCalls, "return node.liveMembers().length > 0", "return true"]],
  },
  {
    name: "patience",
    bug: "the wait for a named participant is cut short despite explicit settings",
    play: plays.namedParticipant,
    patches: [[fanOut, "const { clientWaitMs }", "const { clientWaitMs = 2_000 }"]],
  },
  {
    name: "allParts",
    bug: "without the leader, a commit is answered before the other islands have it",
    play: plays.unnamedParticipant,
    patches: [[router, "participants, remote.participants", "participants, []"]],
  },
  {
    name: "checkJoin",
    bug: "without the leader, an island joins a transaction that is decided",
    play: plays.lateJoin,
    patches: [[leaderCalls, "if (outcome !== undefined) throw", "if (false) throw"]],
  },
  {
    name: "detector",
    bug: "a frozen leader is awaited until the call times out",
    play: plays.frozenLeader,
    patches: [
      [
        "features/islands/engine/consensus/failure-detector",
        "if (isSettled) return call;",
        "return call;",
      ],
    ],
  },
  {
    name: "fullLeader",
    bug: "the error of a leader that cannot write goes to the client",
    play: plays.fullLeader,
    patches: [[leaderCalls, " && error.status < 500", ""]],
  },
  {
    name: "refusedBallot",
    bug: "a ballot that was refused waits for a silent voter",
    play: plays.contestedBallot,
    patches: [[proposer, "afterRefusal ??=", "false &&"]],
  },
  {
    name: "catchUp",
    bug: "an island learns of new voters only by a poll, which waits for the frozen leader",
    play: plays.missedChange,
    patches: [[proposer, "await this.#catchUp(voter);", ";"]],
  },
  {
    name: "inquire",
    bug: "participants wait for the next leader to hear of a commit",
    play: plays.unannouncedCommit,
    patches: [
      [
        "features/islands/engine/commit/in-doubt-resolver",
        "hasNoLeader = isLeaderless(island)",
        "hasNoLeader = false",
      ],
    ],
  },
  {
    name: "clientWait",
    bug: "a frozen participant holds the answer up for all attempts",
    play: plays.frozenParticipant,
    patches: [[fanOut, "clientWaitMs === undefined ||", "true ||"]],
  },
  {
    name: "leftAt",
    bug: "an island that has left decides the transactions of its former cluster",
    play: plays.formerMember,
    patches: [
      ["features/islands/engine/consensus/departures", "toSeconds(clock.wallMs()) + 1", "0"],
    ],
  },
  {
    name: "handOver",
    bug: "a voter that leaves voids its votes before the new voters have them",
    play: plays.leavingVoter,
    patches: [
      ["features/islands/engine/consensus/departures", "if (isNeeded && ", "if (false && "],
    ],
  },
  {
    name: "removed",
    bug: "a decision waits for a removed island until its deadline",
    play: plays.lostParticipant,
    patches: [["engine/transactions/recovery", "removed.includes(backendHash)", "false"]],
  },
  {
    name: "oldAddress",
    bug: "a server that has moved keeps its old address",
    play: machinePlay(["moves"]),
    patches: [[knownServers, "if (now === undefined) continue;", "continue;"]],
  },
  {
    name: "takenAddress",
    bug: "an island gets the certificates of the one whose address it takes",
    play: machinePlay(["swaps"]),
    patches: [[knownServers, "isSameIsland(before, server)", "true"]],
  },
  {
    name: "duplicate",
    bug: "a store with the hash of an island that is down takes its place",
    play: machinePlay(["duplicates"]),
    patches: [
      ["features/islands/engine/consensus/duplicate-stores", "one.name !== name &&", "false &&"],
    ],
  },
];
