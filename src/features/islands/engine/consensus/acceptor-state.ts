/**
 * The state of one store as a Paxos acceptor, apart from its votes on transactions: its identity,
 * the voter configuration that it knows, and its watermarks. All transitions are pure.
 */
import { failure, type LockdError } from "../../../../api/errors.ts";
import type { Departure, Marks, Vote, VoteRequest, VoterConfig } from "../../../../api/islands.ts";
import { noVote } from "./ballots.ts";
import { bootstrapConfig, isAlone, isAmong, isVoting } from "./voters.ts";

export interface AcceptorState extends Marks {
  readonly storeId: string;
  /** The store's location when it got its id. The field's name is part of the stored record. */
  readonly place: string;
  /** Undefined for a witness. */
  readonly backendHash?: string | undefined;
  /** The newest voter configuration that the store knows. It votes in no earlier one. */
  readonly config?: VoterConfig | undefined;
  /** The last epoch in which the store, under its current id, has started to vote. */
  readonly votedEpoch: number;
  /** The store's vote on the configuration that is to follow `config`. */
  readonly next: Vote<VoterConfig>;
  /**
   * Counts the scans of the store's votes. Each vote records the pass in which it was written, so
   * that a later scan can ask for the changed ones only.
   */
  readonly pass: number;
  /** Votes of earlier passes were cast in another cluster, and count as absent. */
  readonly voidBefore: number;
  /** The islands that were in an earlier configuration of this island, and are not in `config`. */
  readonly removed?: readonly string[] | undefined;
  /** The islands that are leaving this cluster for good, or have left it. */
  readonly departures?: readonly Departure[] | undefined;
  /** Unix seconds. This island has left a cluster, whose voters decide all older transactions. */
  readonly leftAt?: number | undefined;
  /** The island has left a cluster, and joins none until an operator says so. */
  readonly isApart?: true | undefined;
  /** The endpoints of other stores with this backend hash that decide transactions without it. */
  readonly duplicates?: readonly string[] | undefined;
}

export interface OpenOptions extends Pick<AcceptorState, "place" | "backendHash"> {
  readonly isRestored: boolean;
  /** The server's `--join` list names no other server. */
  readonly isOnly: boolean;
  /** The id to take if the store needs a new one. */
  readonly newId: string;
}

const blank = { votedEpoch: 0, next: noVote, joinsFrom: 0, votesFrom: 0, pass: 0, voidBefore: 0 };

/**
 * The state with which a store starts. A store that is empty, copied or restored may lack votes
 * that it has cast, or shares them with its original, so it gets a new id and no vote.
 */
export function openState(stored: AcceptorState | undefined, options: OpenOptions): AcceptorState {
  const { place, backendHash, isRestored, newId } = options;
  const isOnly = options.isOnly || stored?.isApart === true;
  const isKnown = stored?.place === place && stored.backendHash === backendHash && !isRestored;
  let state: AcceptorState = isKnown
    ? stored
    : { ...blank, ...stored, storeId: newId, place, backendHash, votedEpoch: 0, next: noVote };
  if (!isKnown && state.config !== undefined && isAlone(state.config)) {
    // The original may have joined other islands since the copy was made. Only the server's
    // `--join` list can tell.
    state = { ...(isOnly ? state : voidVotes(state)), config: undefined };
  }
  if (state.config !== undefined || !isOnly) return state;
  return {
    ...state,
    config: bootstrapConfig([{ storeId: state.storeId, backendHash }]),
    votedEpoch: 1,
  };
}

function voidVotes(state: AcceptorState): AcceptorState {
  const pass = state.pass + 1;
  return { ...state, pass, voidBefore: pass, votedEpoch: 0 };
}

/** Watermarks never fall. Returns the same object if neither rises. */
export function raiseWatermarks(state: AcceptorState, watermarks: Partial<Marks>): AcceptorState {
  const votesFrom = Math.max(state.votesFrom, watermarks.votesFrom ?? 0);
  const joinsFrom = Math.max(state.joinsFrom, watermarks.joinsFrom ?? 0, votesFrom);
  const isSame = votesFrom === state.votesFrom && joinsFrom === state.joinsFrom;
  return isSame ? state : { ...state, joinsFrom, votesFrom };
}

/**
 * Adopts a configuration that has been decided. An island without a configuration accepts only one
 * of epoch 1, and after that no other of epoch 1: so of rival bootstraps at most one completes.
 * @throws tc_voters_changed if the configuration is another cluster's
 */
export function applyConfig(state: AcceptorState, config: VoterConfig): AcceptorState {
  const known = state.config;
  if (known === undefined) {
    const isBootstrapVoter = config.epoch === 1 && isAmong(config.voters, state);
    if (isBootstrapVoter || state.backendHash === undefined) return { ...state, config };
    throw votersChanged(state, "has not been admitted yet");
  }
  const isRival =
    known.epoch === config.epoch && !config.voters.every((one) => isAmong(known.voters, one));
  if (known.clusterId !== config.clusterId || isRival) {
    throw votersChanged(state, "belongs to another cluster");
  }
  if (config.epoch <= known.epoch) return state;
  // A recovery that did not include this store may have decided against its votes.
  const isSurvivor = config.recoveredAt === config.epoch && isAmong(config.previous, state);
  const wasLost = isBeforeRecovery(known, config) && !isSurvivor;
  return withConfig(wasLost ? voidVotes(state) : state, config);
}

/** Removed islands that a store remembers. It tries to reach any others until the deadlines. */
const removedMax = 64;

function withConfig(state: AcceptorState, config: VoterConfig): AcceptorState {
  const known = [...(state.removed ?? []), ...(state.config?.islands ?? [])];
  const { islands } = config;
  const removed = known.filter((hash) => !islands.includes(hash)).slice(-removedMax);
  const next = {
    ...state,
    config,
    next: noVote,
    removed: removed.length > 0 ? removed : undefined,
  };
  return withDepartures(next, []);
}

/**
 * Adds departures, and drops those that are void: the configuration that was to remove the island,
 * or a later one, lists it. Returns the same object if nothing changes.
 */
export function withDepartures(state: AcceptorState, added: readonly Departure[]): AcceptorState {
  const { config, departures: before = [] } = state;
  const isVoid = ({ backendHash, epoch }: Departure): boolean =>
    config === undefined || (config.epoch >= epoch && config.islands.includes(backendHash));
  const all = [...before, ...added].sort((one, other) => one.epoch - other.epoch);
  const latest = new Map(all.map((one) => [one.backendHash, one]));
  const departures = [...latest.values()].filter((one) => !isVoid(one));
  if (JSON.stringify(departures) === JSON.stringify(before)) return state;
  return { ...state, departures };
}

/** True from the start of the island's departure on, also after its removal. */
export function isLeaving({ departures = [] }: AcceptorState, hash: string | undefined): boolean {
  return departures.some(({ backendHash }) => backendHash === hash);
}

/** True if the island has been removed, and is not to be added again when it responds. */
export function hasDeparted(state: AcceptorState, backendHash: string): boolean {
  return isLeaving(state, backendHash) && state.config?.islands.includes(backendHash) === false;
}

/**
 * Makes an island that has left a cluster of its own. Its votes become void: as the only voter it
 * would take whatever it has accepted for decided.
 */
export function detach(
  state: AcceptorState,
  { newId, leftAt }: { readonly newId: string; readonly leftAt: number },
): AcceptorState {
  const config = bootstrapConfig([{ storeId: newId, backendHash: state.backendHash }]);
  const alone = { ...withConfig(voidVotes(state), config), storeId: newId, votedEpoch: 1 };
  const standalone = { ...alone, departures: undefined, leftAt, isApart: true } as const;
  return raiseWatermarks(standalone, { joinsFrom: leftAt });
}

/** True if the voters of `newer` are not bound by what was accepted under `older`. */
export function isBeforeRecovery(older: VoterConfig, newer: VoterConfig | undefined): boolean {
  return older.epoch < (newer?.recoveredAt ?? 0);
}

/** Called once the store has received all the earlier votes that `config` requires. */
export function startVoting(state: AcceptorState, config: VoterConfig): AcceptorState {
  const isDue = state.config?.epoch === config.epoch && state.votedEpoch < config.epoch;
  return isDue && isAmong(config.voters, state) ? { ...state, votedEpoch: config.epoch } : state;
}

/**
 * Joins a cluster under a new id, so that nobody can count a vote that the store cast while it was
 * alone. @throws tc_voters_changed, txn_pending
 */
export function joinCluster(
  state: AcceptorState,
  invitation: Marks & {
    readonly config: VoterConfig;
    readonly newId: string;
    readonly epoch?: number;
  },
): AcceptorState {
  const { config, newId } = invitation;
  // Only a sole voter has all outcomes. A store that was removed from the voters, or has not
  // started to vote, may lack some.
  if (state.config !== undefined && !(isAlone(state.config) && isVoting(state))) {
    throw votersChanged(state, "has others with it already");
  }
  if ((state.config?.epoch ?? 0) !== (invitation.epoch ?? state.config?.epoch ?? 0)) {
    throw votersChanged(state, "has changed since it was invited");
  }
  if (!config.islands.includes(state.backendHash ?? "")) {
    throw votersChanged(state, "is not named by that cluster");
  }
  if (state.votesFrom > invitation.votesFrom) {
    throw failure("txn_pending", "this island has forgotten transactions that the others have not");
  }
  if (state.isApart === true) throw votersChanged(state, "has left a cluster, and stays apart");
  const joined = { ...withConfig(voidVotes(state), config), storeId: newId, leftAt: undefined };
  return raiseWatermarks(joined, invitation);
}

/**
 * Gives up a bootstrap that can never complete. The store has not voted yet, and under its new id
 * it looks like an emptied store to any island that still expects its vote.
 */
export function abandonBootstrap(state: AcceptorState, newId: string): AcceptorState {
  if (state.config?.epoch !== 1 || state.votedEpoch > 0) return state;
  return { ...state, storeId: newId, config: undefined };
}

/** Why the store must not vote on this request; undefined if it may. */
export function voteRefusal(
  state: AcceptorState,
  { storeId, clusterId, epoch }: Pick<VoteRequest, "storeId" | "clusterId" | "epoch">,
): LockdError | undefined {
  if (storeId !== state.storeId) return votersChanged(state, `is not store ${storeId}`);
  // Rival bootstraps can name the same store in the same epoch; only the cluster id differs.
  if (clusterId !== undefined && clusterId !== state.config?.clusterId) {
    return votersChanged(state, "belongs to another cluster");
  }
  if (epoch === state.config?.epoch && isVoting(state)) return undefined;
  return votersChanged(state, `does not vote in epoch ${epoch}`);
}

export function votersChanged({ storeId, config }: AcceptorState, why: string): LockdError {
  const known = config === undefined ? "" : `; it knows epoch ${config.epoch}`;
  return failure("tc_voters_changed", `store ${storeId} ${why}${known}`);
}
