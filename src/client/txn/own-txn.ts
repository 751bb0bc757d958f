/**
 * Ids and decisions for transactions that this process coordinates. A recorded decision never
 * changes, so it is safe to repeat: after a lost response, while the server is unavailable, and
 * while the decision is recorded but not yet applied everywhere.
 */

import { LockdApiError, LockdError, LockdTransportError } from "../../api/errors.ts";
import type { Outcome } from "../../api/islands.ts";
import type { KeyAddress } from "../../api/lockd.ts";
import type { DecideRequest, Transactions, TxnResult, TxnState } from "../../api/transactions.ts";
import type { TransportCall } from "../../api/transport-call.ts";
import type { ClusterMember } from "../../features/islands/client/one-cluster.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import { pause } from "../../platform/pause.ts";
import { encodeXid } from "../../platform/xid.ts";
import { isTransient } from "../calls/call-options.ts";
import { asUnknown, mayHaveTakenEffect, statedOutcome } from "../calls/outcome.ts";
import { updatePauseMs } from "../retry/backoff.ts";
import { giveUp, type RetryPolicy, retry, retryAfter } from "../retry/retry.ts";

/**
 * Milliseconds for a commit over islands, which may have to wait for voters, or for servers of
 * 0.2.0 to elect a leader.
 */
export const islandsCommitMsMax = 90_000;

/** How long the first island has to respond before the request goes to the others too. */
const headStartMs = 1_000;

export interface DecideOptions {
  readonly transactions: Pick<Transactions, "decide">;
  readonly clock: ClientClock;
  readonly request: DecideRequest & { readonly txnId: string; readonly state: string };
  readonly call: TransportCall;
  /** Timeout of all attempts together. */
  readonly msMax: number;
  /** Reads the response. Default: it must be an outcome, or the request is sent again. */
  readonly stateOf?: (result: TxnResult) => TxnState;
}

/**
 * Decides and returns the recorded state. Ignores aborts: the caller must learn the outcome.
 * @throws errors with `outcomeUnknown` if no server responded in time, or if one refused after an
 *   earlier attempt that may have decided
 */
export async function decideWithRetries(decision: DecideOptions): Promise<TxnState> {
  const { transactions, clock, request, call } = decision;
  const endMs = clock.monotonicMs() + decision.msMax;
  let isInDoubt = false;
  const attempt = async (): Promise<TxnState> => {
    const timeoutMs = Math.max(1, endMs - clock.monotonicMs());
    try {
      const result = await transactions.decide(request, { ...call, signal: undefined, timeoutMs });
      return decision.stateOf?.(result) ?? requireOutcome(result.state);
    } catch (error) {
      const stated = statedOutcome(error);
      if (stated === undefined) throw error;
      return stated;
    }
  };
  const policy: RetryPolicy = (error, failures) => {
    if (!(error instanceof StillPending || leavesOutcomeOpen(error))) {
      return giveUp(isInDoubt ? asUnknown(error) : error);
    }
    isInDoubt ||= mayHaveTakenEffect(error);
    const pauseMs = updatePauseMs(failures);
    const isInTime = clock.monotonicMs() + pauseMs < endMs;
    return isInTime ? retryAfter(pauseMs) : giveUp(outcomeUnknownError(request, error));
  };
  return await retry(attempt, { clock, policy });
}

/** The server has responded to a decision without an outcome. */
class StillPending extends Error {
  override readonly name = "StillPending";
}

function requireOutcome(state: TxnState): Outcome {
  if (state === "pending") throw new StillPending("the transaction is still pending");
  return state;
}

/** What one island holds of a transaction. */
export interface IslandPart {
  readonly transactions: Pick<Transactions, "decide">;
  /** From `OneCluster.admit`. */
  readonly member: ClusterMember;
  /** All keys that are to be released, and at least one participant with staged changes. */
  readonly participants: readonly KeyAddress[];
}

export interface DistributedDecideOptions extends Pick<DecideOptions, "clock" | "call" | "msMax"> {
  readonly txnId: string;
  readonly state: Outcome;
  /** The request goes to the first of these first. */
  readonly parts: readonly IslandPart[];
}

/**
 * As `decideWithRetries`, for a distributed transaction. A request without a response stays open
 * while other islands are tried: it may be waiting for a participant that is down.
 * @throws LockdTransportError with `outcomeUnknown`. Any other error means that every island
 *   refused the request before it reached the voters.
 */
export async function decideOverIslands(decision: DistributedDecideOptions): Promise<Outcome> {
  const { clock, parts, txnId, state } = decision;
  const [over, first] = [new AbortController(), new AbortController()];
  const running: RunningDecision = { ...decision, signal: over.signal, failures: [], first };
  const timer = clock.schedule(decision.msMax, () => over.abort());
  const headStartOver = AbortSignal.any([over.signal, first.signal]);
  const headStart = pause(clock, headStartMs, headStartOver).catch(() => {});
  try {
    return await Promise.any(
      parts.map(async (part, index) => {
        if (index > 0) await headStart;
        return await decideAtIsland(part, running);
      }),
    );
  } catch {
    const { failures } = running;
    if (!over.signal.aborted && failures.every(isRefusal)) throw failures[0];
    throw outcomeUnknownError({ txnId, state }, failures.at(-1));
  } finally {
    timer.cancel();
    over.abort();
  }
}

interface RunningDecision extends DistributedDecideOptions {
  /** Aborts when the time is up, or another island has answered. */
  readonly signal: AbortSignal;
  /** Aborted by the first failure. */
  readonly first: AbortController;
  readonly failures: unknown[];
}

async function decideAtIsland(
  { transactions, member }: IslandPart,
  running: RunningDecision,
): Promise<Outcome> {
  const { txnId, state, parts, clock, call, signal, msMax } = running;
  // A new leader knows of no participant that the request does not name.
  const participants = parts.flatMap(({ participants, member: { backendHash } }) =>
    participants.map(({ namespace, key }) => ({ namespace, key, backendHash })),
  );
  // The cluster's id keeps a store that was emptied or replaced meanwhile from deciding alone.
  const request = { txnId, participants, txnLocal: false, clusterId: member.clusterId };
  const limited = { ...call, signal, timeoutMs: msMax };
  const decide = async (wanted: Outcome): Promise<TxnState> =>
    (await transactions.decide({ ...request, state: wanted }, limited)).state;
  const attempt = async (): Promise<Outcome> => {
    signal.throwIfAborted();
    return requireOutcome(await decide(state).catch((error) => confirmedOutcome(error, decide)));
  };
  const policy: RetryPolicy = (error, failures) => {
    if (signal.aborted) return giveUp(signal.reason);
    if (error instanceof StillPending) return retryAfter(updatePauseMs(failures));
    running.failures.push(error);
    running.first.abort();
    return leavesOutcomeOpen(error) ? retryAfter(updatePauseMs(failures)) : giveUp(error);
  };
  return await retry(attempt, { clock, signal, policy });
}

/**
 * The outcome that a failed decision states. A conflict states the island's own record, which a
 * restore or an operator may have set against the votes. Such an island refuses both outcomes, so
 * the stated one is requested too, as a check.
 * @throws if the island's response does not show the outcome
 */
async function confirmedOutcome(
  error: unknown,
  decide: (wanted: Outcome) => Promise<TxnState>,
): Promise<TxnState> {
  const stated = statedOutcome(error);
  if (stated === undefined) throw error;
  if (!isConflict(error)) return stated;
  return await decide(stated).catch((second: unknown) => {
    if (isRefusal(second) || isConflict(second)) throw error;
    // A participant that cannot apply the outcome yet does not change it.
    const isOfParticipant = second instanceof LockdApiError && second.code === lostMessageCode;
    if (isOfParticipant || statedOutcome(second) === stated) return stated;
    throw second;
  });
}

const lostMessageCode = "queue_message_lease_mismatch";

function isConflict(error: unknown): boolean {
  return error instanceof LockdApiError && error.code === "txn_conflict";
}

/** True if the request surely did not reach the voters. */
export function isRefusal(error: unknown): boolean {
  if (!(error instanceof LockdError) || error.outcomeUnknown) return false;
  return error instanceof LockdApiError && [400, 401, 403].includes(error.status);
}

/** True for failures after which a decision is requested again. */
export function leavesOutcomeOpen(error: unknown): boolean {
  return isTransient(error) || (error instanceof LockdApiError && openCodes.has(error.code));
}

/** Codes that leave the outcome open, although their status is not 5xx. */
const openCodes: ReadonlySet<string> = new Set(["txn_pending", "tc_not_leader", "cas_mismatch"]);

function outcomeUnknownError(
  { txnId, state }: Pick<DecideOptions["request"], "txnId" | "state">,
  cause: unknown,
): LockdTransportError {
  const message =
    `it is not known whether the ${state} of transaction ${txnId} was recorded; ` +
    "ask with txn.replay(id) or lockd txn replay";
  return new LockdTransportError("transport", message, {
    operation: state,
    outcomeUnknown: true,
    cause,
  });
}

/** A new transaction id: an xid of this second whose other 8 bytes are random. */
export function mintTxnId(nowMs: number): string {
  const { randomFillSync } = process.getBuiltinModule("node:crypto");
  const bytes = randomFillSync(Buffer.alloc(12));
  bytes.writeUInt32BE(Math.floor(nowMs / 1_000) >>> 0, 0);
  return encodeXid(bytes);
}
