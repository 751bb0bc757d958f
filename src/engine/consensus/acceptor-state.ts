/** A store's place among the voters, and every way in which it changes. Pure. */
import { failure, type LockdError } from "../../api/errors.ts";
import type { Marks, Vote, VoteRequest, VoterConfig } from "../../api/islands.ts";
import { noVote } from "./ballots.ts";
import { founding, isAlone, isAmong, isVoting } from "./voters.ts";

export interface AcceptorState extends Marks {
  readonly storeId: string;
  /** Where the store stood when it got its id. */
  readonly place: string;
  /** Undefined for a witness. */
  readonly backendHash?: string | undefined;
  /** The newest that it knows. Learning of one ends its voting in all earlier ones. */
  readonly config?: VoterConfig | undefined;
  /** The last epoch for which it has taken over the earlier votes, under this id. */
  readonly votedEpoch: number;
  /** Its vote on the successor of `config`. */
  readonly next: Vote<VoterConfig>;
  /** Counts the readings of its votes; each vote notes the pass in which it was written. */
  readonly pass: number;
  /** Votes of earlier passes were cast in another cluster, and count as absent. */
  readonly voidBefore: number;
}

export interface Opening extends Pick<AcceptorState, "place" | "backendHash"> {
  readonly isRestored: boolean;
  /** The server was told of no other server. */
  readonly isOnly: boolean;
  /** The id to take if the store needs a new one. */
  readonly newId: string;
}

const blank = { votedEpoch: 0, next: noVote, joinsFrom: 0, votesFrom: 0, pass: 0, voidBefore: 0 };

/**
 * The standing with which a store starts. One that is empty, copied or set back has forgotten what
 * it accepted, or shares that with its original, so it gets a new id and has no vote.
 */
export function opened(stored: AcceptorState | undefined, opening: Opening): AcceptorState {
  const { place, backendHash, isRestored, isOnly, newId } = opening;
  const isKnown = stored?.place === place && stored.backendHash === backendHash && !isRestored;
  let standing: AcceptorState = isKnown
    ? stored
    : { ...blank, ...stored, storeId: newId, place, backendHash, votedEpoch: 0, next: noVote };
  if (!isKnown && standing.config !== undefined && isAlone(standing.config)) {
    // The original may have joined others since. Only the server's own settings can tell.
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

/** Marks only rise. The same object if neither does. */
export function raiseWatermarks(standing: AcceptorState, marks: Partial<Marks>): AcceptorState {
  const votesFrom = Math.max(standing.votesFrom, marks.votesFrom ?? 0);
  const joinsFrom = Math.max(standing.joinsFrom, marks.joinsFrom ?? 0, votesFrom);
  const isSame = votesFrom === standing.votesFrom && joinsFrom === standing.joinsFrom;
  return isSame ? standing : { ...standing, joinsFrom, votesFrom };
}

/**
 * After hearing of a configuration that was decided. An island without one takes only the first
 * epoch, and that only while it has no other: this is what makes a founding unique.
 * @throws tc_voters_changed if it is of another cluster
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
  // A recovery that went without this store may have decided against what it has accepted.
  const isSurvivor = config.recoveredAt === config.epoch && isAmong(config.previous, standing);
  const wasLost = isBeforeRecovery(known, config) && !isSurvivor;
  return { ...(wasLost ? voided(standing) : standing), config, next: noVote };
}

/** True if the voters of `newer` are not bound by what was accepted under `older`. */
export function isBeforeRecovery(older: VoterConfig, newer: VoterConfig | undefined): boolean {
  return older.epoch < (newer?.recoveredAt ?? 0);
}

/** After the last page of a handover for `config`. */
export function startVoting(standing: AcceptorState, config: VoterConfig): AcceptorState {
  const isDue = standing.config?.epoch === config.epoch && standing.votedEpoch < config.epoch;
  return isDue && isAmong(config.voters, standing)
    ? { ...standing, votedEpoch: config.epoch }
    : standing;
}

/**
 * After coming over to a cluster, under a new id: nobody can then count a vote that the store cast
 * while it was alone. @throws tc_voters_changed, txn_pending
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
  // Only the sole voter has every outcome; one that was removed, or has not begun, may lack some.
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
 * After giving up a founding that can never count. It has not voted yet, and under a new id it is
 * like an emptied store to anybody who still counts on it.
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
  // Rival founders name the same store in the same epoch.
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
