/**
 * Decides a transaction over islands that this process began.
 *
 * To decide a distributed transaction directly, a certificate needs permission to coordinate. A
 * client without it causes the decision indirectly, by releasing a changed key or by acking or
 * nacking a message. It then asks for the outcome, because a release also succeeds when its lease
 * ended long ago, and so proves nothing.
 */
import { ForbiddenError, failure, LockdApiError } from "../../../api/errors.ts";
import type { Outcome } from "../../../api/islands.ts";
import type { KeyAddress } from "../../../api/keys.ts";
import type {
  DecideRequest,
  Transactions,
  TxnResult,
  TxnState,
} from "../../../api/transactions.ts";
import type { TransportCall } from "../../../api/transport-call.ts";
import { statedOutcome } from "../../../client/calls/outcome.ts";
import { updatePauseMs } from "../../../client/retry/backoff.ts";
import { giveUp, type RetryPolicy, retry, retryAfter } from "../../../client/retry/retry.ts";
import {
  type DecideOptions,
  type DecisionRequest,
  type Island,
  isRefusal,
  leavesOutcomeOpen,
  outcomeUnknownError,
  participantsOf,
  type ReleaseOrAck,
  requireOutcome,
  StillPending,
  type StoreParticipants,
} from "../../../client/txn/own-txn.ts";
import { pause } from "../../../platform/pause.ts";
import { within } from "../../../ports/clock.ts";

/** Milliseconds for a commit over islands, which may have to wait for voters. */
export const islandsCommitMsMax = 90_000;

/** How long the first island has to respond before the request goes to the others too. */
const headStartMs = 1_000;

/**
 * The caller waits for those releases until this long after the decision began, but at least for
 * `least`, because an island may be frozen. A key that is not released expires.
 */
const releaseWaitMs = { total: 2_500, least: 500 };

/**
 * Returns the recorded state, which differs from the requested one after an earlier decision.
 * @throws errors with `outcomeUnknown`, ForbiddenError if nothing could be decided
 */
export async function decideDistributed(decision: DecisionRequest): Promise<TxnState> {
  const { txnId, state, holdings, releaseAll, ...retrying } = decision;
  const { clock } = retrying;
  const parts = holdings.flatMap((held) => {
    const { member } = held;
    if (member === undefined) return [];
    const transactions = new IslandDecider(held, state);
    return [{ transactions, member, participants: participantsOf(held) }];
  });
  // Nothing was sent to any island, so none knows of the transaction.
  if (parts.length === 0) return state;
  const endMs = clock.monotonicMs() + releaseWaitMs.total;
  const outcome = await decideOverIslands({ ...retrying, txnId, state, parts });
  if (parts.some(({ transactions }) => transactions.wasRefused)) {
    const waitMs = Math.max(releaseWaitMs.least, endMs - clock.monotonicMs());
    await within(clock, waitMs, Promise.allSettled([releaseAll(outcome === "rollback", waitMs)]));
  }
  return outcome;
}

/** Asks one island to decide: directly, or by releases and acks once it has responded with 403. */
class IslandDecider {
  readonly #holdings: StoreParticipants;
  readonly #releasesAndAcks: readonly ReleaseOrAck[];
  #forbidden: ForbiddenError | undefined;

  constructor(holdings: StoreParticipants, state: Outcome) {
    const rollback = state === "rollback" || undefined;
    // Any release can roll back, but only the release of a changed key commits.
    const releases = holdings.leases
      .filter((lease) => rollback || lease.dirty)
      .map((lease) => (call: TransportCall) => lease.sendRelease({ rollback }, call));
    this.#holdings = holdings;
    this.#releasesAndAcks = [...holdings.settlements, ...releases];
  }

  get wasRefused(): boolean {
    return this.#forbidden !== undefined;
  }

  /** @throws the island's refusal if there is nothing to release or ack */
  async decide(request: DecideRequest, call: TransportCall = {}): Promise<TxnResult> {
    const { transactions } = this.#holdings;
    const participants = participantsOf(this.#holdings);
    try {
      if (this.#forbidden === undefined) return await transactions.decide(request, call);
    } catch (error) {
      if (!(error instanceof ForbiddenError)) throw error;
      this.#forbidden = error;
    }
    if (this.#releasesAndAcks.length === 0) throw withAdvice(this.#forbidden);
    const { txnId = "", state, clusterId } = request;
    for (const step of this.#releasesAndAcks) {
      await step(call).catch((error: unknown) => {
        // The step may be refused because an earlier attempt took effect. The next call finds out.
        if (leavesOutcomeOpen(error) || !(error instanceof LockdApiError)) throw error;
      });
      try {
        // An island that already has the outcome accepts this call from any certificate.
        return await transactions.decide({ txnId, state, clusterId, participants }, call);
      } catch (error) {
        // The release or ack may have decided, so do not fail with an error that denies this.
        if (!(error instanceof ForbiddenError) && !isRefusal(error)) throw error;
      }
    }
    return { txnId, state: "pending" };
  }
}

function withAdvice(refusal: ForbiddenError): LockdApiError {
  const { code, detail, outcomeUnknown, endpoint, operation } = refusal;
  if (!code.startsWith("tc_")) return refusal;
  const advice =
    "a transaction over islands that changes no key and takes no message needs a TC client " +
    "bundle (lockd tc invite --client NAME --coordinator, or lockd auth new tcclient)";
  const details = { outcomeUnknown, endpoint, operation, cause: refusal };
  return failure("tc_forbidden", `${detail}; ${advice}`, details);
}

/** What one island holds of a transaction. */
export interface IslandPart {
  readonly transactions: Pick<Transactions, "decide">;
  /** From `OneCluster.admit`. */
  readonly member: Island;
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
  const over = new AbortController();
  const first = new AbortController();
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
  /** Aborts when the time is up, or another island has responded. */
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
