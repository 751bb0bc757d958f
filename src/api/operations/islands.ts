/** The calls by which islands vote, and operators choose the voters. */

import { anyNamespace } from "../access.ts";
import { isIslandName } from "../island-name.ts";
import type * as api from "../islands.ts";
import * as is from "./fields.ts";
import { type AnyPlainOperation, plainOperations } from "./operation.ts";
import { betweenServers, operatorPermissions } from "./transactions.ts";

const outcomes = ["commit", "rollback"] as const;
const outcome = is.oneOf<api.Outcome>(outcomes);
const optionalOutcome: is.Field<api.Outcome | undefined> = { kind: "string", allowed: outcomes };
/** The engine validates the shape of a ballot. */
const ballot = is.anything as is.Field<api.Ballot>;

/** Names are printed and suggested in commands, so one that breaks the rule is never read. */
export const name = { ...is.optionalText, accepts: isIslandName };

const voterName = { backendHash: is.optionalText, store: is.optionalText };
const voters = is.listOf<api.Voter>({ storeId: is.text, ...voterName });

const configFields: is.Fields<api.VoterConfig> = {
  clusterId: is.text,
  epoch: is.integer,
  islands: is.texts,
  voters,
  named: { ...is.optionalFlag, omitEmpty: true },
  previous: voters,
  recoveredAt: is.optionalInteger,
};

export const config = is.optionalObjectOf(configFields);

function voteOf<State>(state: is.Field<State>): is.Fields<api.Vote<State>> {
  return { promised: ballot, accepted: is.optionalObjectOf({ ballot, state }) };
}

const txnVotes = is.listOf<api.TxnVote>({
  txnId: is.text,
  ...voteOf(outcome),
  told: optionalOutcome,
});
const txnOutcomes = is.listOf<api.TxnOutcome>({ txnId: is.text, state: outcome });
const nextVote = is.optionalObjectOf(voteOf(is.objectOf(configFields)));
const watermarks = { joinsFrom: is.count, votesFrom: is.count };
const optionalWatermarks = { joinsFrom: is.optionalInteger, votesFrom: is.optionalInteger };

const acceptorReport: is.Fields<api.AcceptorReport> = {
  backendHash: is.optionalText,
  name,
  version: is.optionalText,
  storeId: is.text,
  config,
  votedEpoch: is.count,
  next: nextVote,
  ...watermarks,
  open: is.count,
  inDoubt: is.count,
  held: is.optionalTexts,
  silentWitnesses: is.optionalTexts,
  hasLeft: is.optionalFlag,
  departures: {
    ...is.listOf<api.Departure>({ backendHash: is.text, epoch: is.integer }),
    optional: true,
  },
  onlyJoins: is.optionalYes,
};

const peerStatus: is.Fields<api.VoterPeerStatus> = {
  role: is.oneOf(["voter", "catching up", "member", "joining", "foreign"], "member"),
  reachable: is.flag,
  seenAtMs: { ...is.optionalMilliseconds, wire: "seen_at_unix" },
  epoch: is.count,
};

export const clusterStatus = {
  config,
  ...optionalWatermarks,
  islands: is.listOf<api.IslandPeerStatus>({
    backendHash: is.text,
    name,
    endpoint: is.optionalText,
    endpoints: is.optionalTexts,
    ...peerStatus,
    open: is.count,
    inDoubt: is.count,
    lag: is.count,
    copies: is.optionalTexts,
    leaving: is.optionalYes,
    refuses: is.optionalYes,
    expired: is.optionalYes,
    version: is.optionalText,
  }),
  witnesses: is.listOf<api.WitnessPeerStatus>({
    store: is.text,
    ...peerStatus,
    silentTo: is.optionalTexts,
  }),
};

export const islandsStatus: is.Fields<api.IslandsStatus> = {
  backendHash: is.textOr(""),
  name,
  selfEndpoint: is.optionalText,
  leaderEndpoint: is.optionalText,
  term: is.optionalInteger,
  leaderExpiresAtMs: is.optionalMilliseconds,
  left: { kind: "string", allowed: ["server", "island"] },
  members: is.texts,
  awaited: is.optionalTexts,
  duplicates: is.optionalTexts,
  retentionSeconds: is.optionalInteger,
  ...clusterStatus,
};

const changing = {
  ...betweenServers,
  routine: false,
  administrative: true,
  access: operatorPermissions,
} as const;
const changed = { config: is.objectOf(configFields) };

export const islandCalls = plainOperations("islands", {
  status: {
    name: "islands.status",
    verb: "ask for the islands",
    path: "/v1/x/islands",
    method: "GET",
    methods: ["GET"],
    access: () => [{ access: "any", namespace: anyNamespace }],
    changes: false,
    request: {},
    response: islandsStatus,
  },

  vote: {
    ...betweenServers,
    name: "tc.vote",
    path: "/v1/tc/vote",
    access: operatorPermissions,
    request: {
      storeId: is.optionalText,
      epoch: is.optionalInteger,
      clusterId: is.optionalText,
      votes: is.listOf<api.TxnProposal>({ txnId: is.text, ballot, state: optionalOutcome }),
      told: txnOutcomes,
      next: is.optionalObjectOf<api.Proposal<api.VoterConfig>>({ ballot, state: config }),
      votesFrom: is.optionalInteger,
    },
    response: {
      votes: txnVotes,
      next: nextVote,
      votesFrom: is.count,
    },
  },

  book: {
    ...betweenServers,
    name: "tc.book",
    path: "/v1/tc/book",
    access: operatorPermissions,
    request: {
      storeId: is.optionalText,
      after: is.optionalText,
      since: is.optionalInteger,
      nextConfig: config,
      config,
      votes: txnVotes,
      ...optionalWatermarks,
      last: is.optionalFlag,
    },
    response: {
      votes: txnVotes,
      more: is.flag,
      after: is.optionalText,
      ...watermarks,
      pass: is.count,
      votedEpoch: is.count,
    },
  },

  standing: {
    ...betweenServers,
    name: "tc.standing",
    path: "/v1/tc/standing",
    access: operatorPermissions,
    changes: false,
    request: { withHeld: is.optionalFlag },
    response: acceptorReport,
  },

  admit: {
    ...betweenServers,
    name: "tc.admit",
    path: "/v1/tc/admit",
    access: operatorPermissions,
    request: {
      storeId: is.optionalText,
      epoch: is.optionalInteger,
      config: is.required(config),
      ...optionalWatermarks,
      since: is.optionalInteger,
    },
    response: acceptorReport,
  },

  close: {
    ...betweenServers,
    name: "txn.close",
    path: "/v1/txn/close",
    access: operatorPermissions,
    request: { joinsFrom: is.optionalInteger },
    response: { open: is.count },
  },

  nameVoters: {
    ...changing,
    name: "tc.cluster.vote",
    verb: "name the voters",
    path: "/v1/tc/cluster/vote",
    timeout: "long",
    request: { voters: is.required(is.listOf<Omit<api.Voter, "storeId">>(voterName)) },
    response: changed,
  },

  remove: {
    ...changing,
    name: "tc.cluster.remove",
    verb: "remove an island",
    path: "/v1/tc/cluster/remove",
    timeout: "long",
    request: { backendHash: is.text },
    response: changed,
  },

  depart: {
    ...changing,
    name: "tc.cluster.depart",
    verb: "make an island leave",
    path: "/v1/tc/cluster/depart",
    timeout: "long",
    request: { backendHash: is.optionalText, name: is.optionalText, finish: is.optionalFlag },
    response: {
      name,
      backendHash: is.optionalText,
      ...changed,
      isApart: is.flag,
      revoked: is.texts,
      shared: is.texts,
      unproven: is.texts,
      unconfirmed: is.texts,
      holdsCa: is.flag,
      isCaGone: is.flag,
    },
  },

  recordDeparture: {
    ...betweenServers,
    name: "tc.departure",
    path: "/v1/tc/departure",
    access: operatorPermissions,
    request: {
      config: is.required(config),
      backendHash: is.optionalText,
      epoch: is.optionalInteger,
      isFinal: is.optionalFlag,
      keptStoreId: is.optionalText,
    },
    response: { held: is.texts, isApart: is.flag },
  },

  recover: {
    ...changing,
    name: "tc.cluster.recover",
    verb: "recover the voters",
    path: "/v1/tc/cluster/recover",
    timeout: "long",
    request: { outcomes: txnOutcomes },
    response: { inDoubt: is.texts, config },
  },
}) satisfies Record<keyof api.Islands, AnyPlainOperation>;
