/**
 * How islands agree. An island is one store with its servers. Every transaction over several gets a
 * vote of its own among an odd number of stores, the voters (docs/decisions/0029-votes.md).
 */
import type { LockdCall, NoRequest } from "./call.ts";

export type Outcome = "commit" | "rollback";

/** Ordered by round, then by the random tag that makes an attempt unique. */
export type Ballot = readonly [0] | readonly [round: number, tag: string];

/** An island, or a witness: a store without a server. */
export interface Voter {
  /** Changes when the store is emptied, copied or restored, and the vote is lost with it. */
  readonly storeId: string;
  readonly backendHash?: string | undefined;
  /** The URL of a witness, without secrets. */
  readonly store?: string | undefined;
}

/** Who belongs together, and who votes. The voters of one epoch decide on the next. */
export interface VoterConfig {
  /** The same in all epochs. */
  readonly clusterId: string;
  readonly epoch: number;
  /** Backend hashes, in the order of admission. */
  readonly islands: readonly string[];
  readonly voters: readonly Voter[];
  /** An operator chose the voters, so none is added automatically. */
  readonly named?: boolean | undefined;
  /** The stores whose votes the voters take over; empty in the first epoch. */
  readonly previous: readonly Voter[];
  /** The last epoch that was founded anew after the loss of a majority. */
  readonly recoveredAt?: number | undefined;
}

/** What one store has said on one question. */
export interface Vote<State> {
  readonly promised: Ballot;
  readonly accepted?: { readonly ballot: Ballot; readonly state: State } | undefined;
}

export interface TxnVote extends Vote<Outcome> {
  readonly txnId: string;
  /** The outcome, once the store has learned it. */
  readonly told?: Outcome | undefined;
}

/** Without `state` it asks for a promise; in ballot `[0]` it then only reads. */
export interface Proposal<State> {
  readonly ballot: Ballot;
  readonly state?: State | undefined;
}

export interface TxnProposal extends Proposal<Outcome> {
  readonly txnId: string;
}

export interface TxnOutcome {
  readonly txnId: string;
  readonly state: Outcome;
}

export interface VoteRequest {
  readonly storeId?: string | undefined;
  readonly epoch?: number | undefined;
  /** With it, no other cluster's store votes, and `told` counts whatever the store's id is. */
  readonly clusterId?: string | undefined;
  readonly votes?: readonly TxnProposal[] | undefined;
  readonly told?: readonly TxnOutcome[] | undefined;
  /** A proposal for the next configuration. */
  readonly next?: Proposal<VoterConfig> | undefined;
  /** A mark to accept; once a majority has, older ids may be forgotten. */
  readonly votesFrom?: number | undefined;
}

export interface VoteResult {
  /** Forgotten ids are left out. */
  readonly votes: readonly TxnVote[];
  readonly next?: Vote<VoterConfig> | undefined;
  /** The highest mark that this store has accepted. */
  readonly votesFrom: number;
}

/** Unix seconds, compared with the time at which a transaction's id was made. */
export interface Marks {
  /** Older ids get nothing new. */
  readonly joinsFrom: number;
  /** Older ids are forgotten. */
  readonly votesFrom: number;
}

/** Reads a page of a store's votes or, with `config`, hands votes to it. */
export interface BookRequest {
  readonly storeId?: string | undefined;
  /** Reading: the `after` of the page before. */
  readonly after?: string | undefined;
  /** Reading: only votes that have changed since the reading with this `pass`. */
  readonly since?: number | undefined;
  /** Reading: the store first stops voting in earlier epochs. */
  readonly nextConfig?: VoterConfig | undefined;
  readonly config?: VoterConfig | undefined;
  readonly votes?: readonly TxnVote[] | undefined;
  readonly joinsFrom?: number | undefined;
  readonly votesFrom?: number | undefined;
  /** Handing over: the store has all it needs, and votes in `config` from now on. */
  readonly last?: boolean | undefined;
}

export interface BookPage extends Marks {
  readonly votes: readonly TxnVote[];
  readonly more: boolean;
  /** Where the next page begins. */
  readonly after: string | undefined;
  /** Counts the readings of this store; the first page has the one to name as `since`. */
  readonly pass: number;
  readonly votedEpoch: number;
}

export interface StandingRequest {
  /** Also list the transactions that it holds undecided. */
  readonly withHeld?: boolean | undefined;
}

/** A store's place among the voters, as it says itself. */
export interface StoreStanding extends Marks {
  /** Undefined for a witness. */
  readonly backendHash: string | undefined;
  readonly storeId: string;
  /** The newest that it knows; undefined until it belongs to a cluster. */
  readonly config: VoterConfig | undefined;
  /** The last epoch in which it began to vote; 0 if there is none. */
  readonly votedEpoch: number;
  /** Its vote on the successor of `config`, if it has cast one. Earlier releases never say. */
  readonly next?: Vote<VoterConfig> | undefined;
  /** Undecided transactions older than `joinsFrom`; they keep all from forgetting. */
  readonly open: number;
  /** Transactions over islands that need attention there. */
  readonly inDoubt: number;
  readonly held: readonly string[] | undefined;
  /** The witnesses that did not answer this island when it last asked. */
  readonly silentWitnesses?: readonly string[] | undefined;
}

/** Lets an island that is new, or has been alone, into a cluster that names it. */
export interface AdmitRequest {
  readonly storeId?: string | undefined;
  /** The island's own epoch when it was seen, or 0: a request that comes late must not count. */
  readonly epoch?: number | undefined;
  readonly config?: VoterConfig | undefined;
  readonly joinsFrom?: number | undefined;
  readonly votesFrom?: number | undefined;
  /** The cluster has decided all that the island had decided before the reading with this pass. */
  readonly since?: number | undefined;
}

/** `joining`: named, or alone and about to be; `foreign`: of another cluster. */
export type IslandRole = "voter" | "catching up" | "member" | "joining" | "foreign";

export interface VoterSighting {
  readonly role: IslandRole;
  /** False if the last attempt to reach it failed. */
  readonly reachable: boolean;
  /** Unix milliseconds; undefined if it has not answered since this server started. */
  readonly seenAtMs: number | undefined;
  /** The newest epoch that it knows. */
  readonly epoch: number;
}

export interface IslandSighting extends VoterSighting, Pick<StoreStanding, "open" | "inDoubt"> {
  readonly backendHash: string;
  readonly endpoint: string | undefined;
  /** Votes and outcomes that this server has yet to send there. */
  readonly lag: number;
}

export interface WitnessSighting extends VoterSighting {
  readonly store: string;
  /** Backend hashes of the other islands that say that it does not answer them. */
  readonly silentTo?: readonly string[] | undefined;
}

/** The islands as one server sees them. */
export interface IslandsStatus {
  /** This island. */
  readonly backendHash: string;
  /** Undefined without `--self`. */
  readonly selfEndpoint: string | undefined;
  /** Undefined if this store belongs to no cluster, not even one of its own. */
  readonly config: VoterConfig | undefined;
  readonly joinsFrom: number | undefined;
  readonly votesFrom: number | undefined;
  /** These three are undefined while no leader is known. */
  readonly leaderEndpoint: string | undefined;
  readonly term: number | undefined;
  readonly leaderExpiresAtMs: number | undefined;
  /** The live servers, standbys included. */
  readonly members: readonly string[];
  /** The servers of `--join` that did not answer when last asked; a founding waits for them. */
  readonly awaited?: readonly string[] | undefined;
  /** For how long votes are kept at least. */
  readonly retentionSeconds?: number | undefined;
  readonly islands: readonly IslandSighting[];
  readonly witnesses: readonly WitnessSighting[];
}

export interface VotersRequest {
  /** An odd number of islands and witnesses. */
  readonly voters?: readonly Omit<Voter, "storeId">[] | undefined;
}

export interface RecoverRequest {
  readonly outcomes?: readonly TxnOutcome[] | undefined;
}

export interface RecoverResult {
  /** While these have no outcome in the request, nothing is changed. */
  readonly inDoubt: readonly string[];
  readonly config: VoterConfig | undefined;
}

export interface ConfigResult {
  readonly config: VoterConfig;
}

/** The calls that a store's votes answer; a witness has only these. */
export interface VotingStore {
  /** Promises, accepts or learns outcomes, all in one write. @throws tc_voters_changed */
  vote(request: VoteRequest, call?: LockdCall): Promise<VoteResult>;
  /** Reads a page of the store's votes, or hands votes to it. @throws tc_voters_changed */
  book(request: BookRequest, call?: LockdCall): Promise<BookPage>;
  /** Says where the store stands among the voters. */
  standing(request: StandingRequest, call?: LockdCall): Promise<StoreStanding>;
}

/** Answered by the server that owns the store. Without `--self` only `status` succeeds. */
export interface Islands extends VotingStore {
  /** Shows islands, witnesses and leader as this server sees them. */
  status(request: NoRequest, call?: LockdCall): Promise<IslandsStatus>;
  /** Names the voters. @throws invalid_voters, tc_not_leader, tc_unavailable */
  nameVoters(request: VotersRequest, call?: LockdCall): Promise<ConfigResult>;
  /** Gives up an island that will not come back. @throws as nameVoters */
  remove(request: { backendHash?: string | undefined }, call?: LockdCall): Promise<ConfigResult>;
  /** Founds the voters anew from the stores that are left. @throws tc_voters_present */
  recover(request: RecoverRequest, call?: LockdCall): Promise<RecoverResult>;
  /** Between islands. @throws txn_pending while the island is not ready */
  admit(request: AdmitRequest, call?: LockdCall): Promise<StoreStanding>;
  /** Between islands: raises `joinsFrom`, and counts what is older and undecided. */
  close(request: { joinsFrom?: number | undefined }, call?: LockdCall): Promise<{ open: number }>;
}
