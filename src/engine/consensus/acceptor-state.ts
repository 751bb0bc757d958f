/**
 * The state of one store as a Paxos acceptor, apart from its votes on transactions: its identity,
 * the voter configuration that it knows, and its watermarks. All transitions are pure.
 */
import { failure, type LockdError } from "../../api/errors.ts";
import type { Marks, Vote, VoteRequest, VoterConfig } from "../../api/islands.ts";
import { noVote } from "./ballots.ts";
import { founding, isAlone, isAmong, isVoting } from "./voters.ts";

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
}

export interface Opening extends Pick<AcceptorState, "place" | "backendHash"> {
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
export function opened(stored: AcceptorState | undefined, opening: Opening): AcceptorState {
  const { place, backendHash, isRestored, isOnly, newId } = opening;
  const isKnown = stored?.place === place && stored.backendHash === backendHash && !isRestored;
  let standing: AcceptorState = isKnown
    ? stored
    : { ...blank, ...stored, storeId: newId, place, backendHash, votedEpoch: 0, next: noVote };
  if (!isKnown && standing.config !== undefined && isAlone(standing.config)) {
    // The original may have joined other islands since the copy was made. Only the server's
    // `--join` list can tell.
    standing = { ...(isOnly ? standing : voided(standing)), config: undefined };
  }
  if (standing.config !== undefined || !isOnly) return standing;
  return {
    ...standing,
    config: founding([{ storeId: standing.storeId, backendHash }]),
    votedEpoch: 1,
  };
}

function voided(standing: AcceptorState): AcceptorState {
  const pass = standing.pass + 1;
  return { ...standing, pass, voidBefore: pass, votedEpoch: 0 };
}

/** Watermarks never fall. Returns the same object if neither rises. */
export function raiseWatermarks(standing: AcceptorState, marks: Partial<Marks>): AcceptorState {
  const votesFrom = Math.max(standing.votesFrom, marks.votesFrom ?? 0);
  const joinsFrom = Math.max(standing.joinsFrom, marks.joinsFrom ?? 0, votesFrom);
  const isSame = votesFrom === standing.votesFrom && joinsFrom === standing.joinsFrom;
  return isSame ? standing : { ...standing, joinsFrom, votesFrom };
}

/**
 * Adopts a configuration that has been decided. An island without a configuration accepts only one
 * of epoch 1, and after that no other of epoch 1: so of rival bootstraps at most one completes.
 * @throws tc_voters_changed if the configuration is another cluster's
 */
export function applyConfig(standing: AcceptorState, config: VoterConfig): AcceptorState {
  const known = standing.config;
  if (known === undefined) {
    const isFounder = config.epoch === 1 && isAmong(config.voters, standing);
    if (isFounder || standing.backendHash === undefined) return { ...standing, config };
    throw notHere(standing, "has not been admitted yet");
  }
  const isRival =
    known.epoch === config.epoch && !config.voters.every((one) => isAmong(known.voters, one));
  if (known.clusterId !== config.clusterId || isRival) {
    throw notHere(standing, "belongs to another cluster");
  }
  if (config.epoch <= known.epoch) return standing;
  // A recovery that did not include this store may have decided against its votes.
  const isSurvivor = config.recoveredAt === config.epoch && isAmong(config.previous, standing);
  const wasLost = isBeforeRecovery(known, config) && !isSurvivor;
  return { ...(wasLost ? voided(standing) : standing), config, next: noVote };
}

/** True if the voters of `newer` are not bound by what was accepted under `older`. */
export function isBeforeRecovery(older: VoterConfig, newer: VoterConfig | undefined): boolean {
  return older.epoch < (newer?.recoveredAt ?? 0);
}

/** Called once the store has received all the earlier votes that `config` requires. */
export function startVoting(standing: AcceptorState, config: VoterConfig): AcceptorState {
  const isDue = standing.config?.epoch === config.epoch && standing.votedEpoch < config.epoch;
  return isDue && isAmong(config.voters, standing)
    ? { ...standing, votedEpoch: config.epoch }
    : standing;
}

/**
 * Joins a cluster under a new id, so that nobody can count a vote that the store cast while it was
 * alone. @throws tc_voters_changed, txn_pending
 */
export function admitted(
  standing: AcceptorState,
  invitation: Marks & {
    readonly config: VoterConfig;
    readonly newId: string;
    readonly epoch?: number;
  },
): AcceptorState {
  const { config, newId } = invitation;
  // Only a sole voter has all outcomes. A store that was removed from the voters, or has not
  // started to vote, may lack some.
  if (standing.config !== undefined && !(isAlone(standing.config) && isVoting(standing))) {
    throw notHere(standing, "has others with it already");
  }
  if ((standing.config?.epoch ?? 0) !== (invitation.epoch ?? standing.config?.epoch ?? 0)) {
    throw notHere(standing, "has changed since it was invited");
  }
  if (!config.islands.includes(standing.backendHash ?? "")) {
    throw notHere(standing, "is not named by that cluster");
  }
  if (standing.votesFrom > invitation.votesFrom) {
    throw failure("txn_pending", "this island has forgotten transactions that the others have not");
  }
  return raiseWatermarks({ ...voided(standing), storeId: newId, config, next: noVote }, invitation);
}

/**
 * Gives up a bootstrap that can never complete. The store has not voted yet, and under its new id
 * it looks like an emptied store to any island that still expects its vote.
 */
export function unfounded(standing: AcceptorState, newId: string): AcceptorState {
  if (standing.config?.epoch !== 1 || standing.votedEpoch > 0) return standing;
  return { ...standing, storeId: newId, config: undefined };
}

/** Why the store must not vote on this request; undefined if it may. */
export function refusal(
  standing: AcceptorState,
  { storeId, clusterId, epoch }: Pick<VoteRequest, "storeId" | "clusterId" | "epoch">,
): LockdError | undefined {
  if (storeId !== standing.storeId) return notHere(standing, `is not store ${storeId}`);
  // Rival bootstraps can name the same store in the same epoch; only the cluster id differs.
  if (clusterId !== undefined && clusterId !== standing.config?.clusterId) {
    return notHere(standing, "belongs to another cluster");
  }
  if (epoch === standing.config?.epoch && isVoting(standing)) return undefined;
  return notHere(standing, `does not vote in epoch ${epoch}`);
}

export function notHere({ storeId, config }: AcceptorState, why: string): LockdError {
  const known = config === undefined ? "" : `; it knows epoch ${config.epoch}`;
  return failure("tc_voters_changed", `store ${storeId} ${why}${known}`);
}
