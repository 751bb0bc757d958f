/**
 * `client.transaction`: runs a function in a transaction, decides it, and reruns it if that is
 * safe.
 */

import {
  ForbiddenError,
  failure,
  LockdApiError,
  LockdConfigError,
  LockdTimeoutError,
} from "../../api/errors.ts";
import type { Outcome } from "../../api/islands.ts";
import type { TxnState } from "../../api/transactions.ts";
import { untilAborted } from "../../platform/pause.ts";
import { tooBusyError } from "../acquire-for-update.ts";
import {
  anySignal,
  callOptions,
  defaultOwner,
  limitedSignal,
  positiveMs,
  ttlMsDefault,
} from "../call-options.ts";
import type { Call } from "../call-types.ts";
import { type ClientBase, type ClientShared, internalsOf } from "../client-base.ts";
import { isRetryable } from "../error-tests.ts";
import { type HeldLease, isOwnConflict } from "../held-lease.ts";
import type { AcquireRequest } from "../lease-types.ts";
import { asUnknown } from "../outcome.ts";
import type { QueueCalls } from "../queue/queue-calls.ts";
import { backoffPauseMs } from "../retry/backoff.ts";
import { giveUp, type RetryDecision, retry, retryAfter } from "../retry/retry.ts";
import type { Transaction } from "../types.ts";
import { decideTransaction } from "./decision.ts";
import { OneCluster } from "./one-cluster.ts";
import { islandsCommitMsMax, isRefusal, mintTxnId } from "./own-txn.ts";
import { type TransactionContext, TransactionPart, WaitBudget } from "./transaction-part.ts";
import type { TransactionOptions } from "./txn-types.ts";

/** Milliseconds that a transaction waits for all of its keys. */
const transactionWaitMsDefault = 30_000;

export async function runTransaction<T>(
  client: QueueCalls,
  work: (tx: Transaction) => Promise<T>,
  provided: Call<TransactionOptions> | undefined,
): Promise<T> {
  const options = callOptions(provided);
  const { retries = 0, waitMs = transactionWaitMsDefault, correlationId } = options;
  const { owner = defaultOwner(), ttlMs = ttlMsDefault } = options;
  if (!(retries >= 0)) throw new LockdConfigError("invalid_option", "retries must be 0 or more");
  const islands = options.islands === true;
  const context = { owner, ttlMs: positiveMs("ttlMs", ttlMs), waitMs, islands, correlationId };
  const { clock, backoff, random } = client.options;
  const limit = limitedSignal(clock, options, "transaction");
  const { signal } = limit;
  let mayRerun = false;
  const run = async (attempt: number): Promise<T> => {
    mayRerun = false;
    const txnId = mintTxnId(clock.wallMs());
    const tx = new RunningTransaction(client, { ...context, txnId, attempt, signal });
    const result = await runOnce(tx, work, signal);
    if (result.kind === "done") return result.value;
    mayRerun = result.again;
    throw result.error;
  };
  const policy = (error: unknown, failures: number): RetryDecision => {
    if (!mayRerun || failures > retries || signal?.aborted === true) return giveUp(error);
    return retryAfter(backoffPauseMs(backoff, failures, random));
  };
  try {
    return await retry(run, { clock, signal, policy });
  } finally {
    limit.done();
  }
}

type AttemptResult<T> =
  | { readonly kind: "done"; readonly value: T }
  /** `again` says that a rerun is safe and may succeed. */
  | { readonly kind: "failed"; readonly error: unknown; readonly again: boolean };

async function runOnce<T>(
  tx: RunningTransaction,
  work: (tx: Transaction) => Promise<T>,
  signal: AbortSignal | undefined,
): Promise<AttemptResult<T>> {
  let starved: HeldLease | undefined;
  let isCommitting = false;
  try {
    signal?.throwIfAborted();
    const value = await untilAborted(work(tx), signal);
    starved = tx.starved;
    isCommitting = true;
    await tx.commit();
    return { kind: "done", value };
  } catch (error) {
    if (!isCommitting) starved = tx.starved;
    if ((!isCommitting && (await tx.rollBack()) === "commit") || tx.isAcked) {
      return { kind: "failed", error: committedBeforeError(tx.txnId, error), again: false };
    }
    // A second run could apply the work twice.
    if (tx.mayHaveCommitted || !isWorthRerun(error)) return { kind: "failed", error, again: false };
    if (starved === undefined) return { kind: "failed", error, again: true };
    // A body that blocked the event loop until its leases expired would do so again.
    return { kind: "failed", error: tooBusyError(starved, error), again: false };
  }
}

/**
 * Wraps the function's error, from which alone the caller would conclude that it was rolled back.
 */
function committedBeforeError(txnId: string, cause: unknown): LockdApiError {
  const detail =
    `transaction ${txnId} was committed, by an ack or by its id, before its function failed; ` +
    "what the function had done until then stands";
  return failure("txn_conflict", detail, { operation: "rollback", outcomeUnknown: true, cause });
}

/** Codes, besides the retryable ones, after which a new run may succeed. */
const rerunCodes: ReadonlySet<string> = new Set([
  "waiting",
  "txn_conflict",
  "lease_required",
  "lease_expired",
  "fencing_mismatch",
  "queue_message_lease_mismatch",
]);

function isWorthRerun(error: unknown): boolean {
  if (error instanceof LockdTimeoutError || isOwnConflict(error)) return true;
  if (error instanceof LockdApiError && rerunCodes.has(error.code)) return true;
  return isRetryable(error);
}

/** Milliseconds for finding out whether a commit was recorded; a restart of a server takes less. */
const commitMsMax = 30_000;

/** The options of one run of a transaction, with defaults filled in. */
interface RunOptions
  extends Pick<TransactionContext, "txnId" | "owner" | "ttlMs" | "correlationId"> {
  readonly attempt: number;
  readonly waitMs: AcquireRequest["waitMs"];
  readonly islands: boolean;
  /** The caller's signal and the limit of the whole call. */
  readonly signal: AbortSignal | undefined;
}

/** One run of a transaction's body. It is open until `commit` or `rollBack` is called. */
export class RunningTransaction implements Transaction {
  readonly txnId: string;
  readonly attempt: number;
  readonly signal: AbortSignal;
  /** True from a commit, or a rollback over islands, until a server responds with "rollback". */
  mayHaveCommitted = false;
  readonly #context: TransactionContext;
  readonly #home: TransactionPart;
  readonly #byClient = new Map<ClientShared, TransactionPart>();
  #over = false;

  constructor(client: QueueCalls, context: RunOptions) {
    const { clock } = client.options;
    const lost = new AbortController();
    this.txnId = context.txnId;
    this.attempt = context.attempt;
    this.signal = anySignal(context.signal, lost.signal);
    this.#context = {
      ...context,
      signal: this.signal,
      budget: new WaitBudget(clock, context.waitMs),
      cluster: context.islands ? new OneCluster(clock) : undefined,
      isOver: () => this.#over,
      lost: (error) => lost.abort(error),
    };
    this.#home = this.#partOf(client);
  }

  /** A key whose lease ended while the body kept this process too busy to renew it. */
  get starved(): HeldLease | undefined {
    return this.#parts.find(({ starved }) => starved !== undefined)?.starved;
  }

  /**
   * True if the body's own ack has committed the transaction. What the body stages afterwards
   * begins a new record under the same id, whose rollback does not undo that commit.
   */
  get isAcked(): boolean {
    return this.#parts.some(({ messages }) => messages.isAcked);
  }

  readonly acquire: Transaction["acquire"] = (key, o) => this.#home.acquire(key, o);

  readonly acquireAll: Transaction["acquireAll"] = (keys, o) => this.#home.acquireAll(keys, o);

  readonly dequeue: Transaction["dequeue"] = (queue, o) => this.#home.dequeue(queue, o);

  readonly dequeueWithState: Transaction["dequeueWithState"] = (queue, o) =>
    this.#home.dequeueWithState(queue, o);

  readonly enqueue: Transaction["enqueue"] = (queue, payload, o) =>
    this.#home.enqueue(queue, payload, o);

  readonly on: Transaction["on"] = (client) => {
    const other: ClientBase = internalsOf(client, "tx.on");
    if (this.#context.cluster !== undefined || other.shared === this.#home.client.shared) {
      return this.#partOf(other as QueueCalls);
    }
    const message = "tx.on takes another client only in a transaction with { islands: true }";
    throw new LockdConfigError("invalid_option", message);
  };

  /**
   * Makes everything visible.
   * @throws LeaseLostError or txn_conflict after it was rolled back; an error with `outcomeUnknown`
   */
  async commit(): Promise<void> {
    this.#over = true;
    try {
      await this.#each((part) => part.assertHeld());
    } catch (error) {
      // A commit by somebody else has ended the leases too.
      if ((await this.rollBack()) === "commit") return;
      throw error;
    }
    try {
      if (!this.#parts.some(({ isDirty }) => isDirty)) {
        await this.#each((part) => part.releaseAll());
        return;
      }
      const msMax = this.#context.cluster === undefined ? commitMsMax : islandsCommitMsMax;
      this.mayHaveCommitted = true;
      const state = await this.#decide("commit", msMax).catch((error: unknown) => {
        throw isRefusal(error) || error instanceof LockdConfigError ? error : asUnknown(error);
      });
      this.mayHaveCommitted = state === "commit";
      if (state !== "commit") throw rolledBackError(this.txnId);
    } finally {
      await this.#each((part) => part.end());
    }
  }

  /**
   * Discards everything. A failure is only logged: an undecided transaction expires anyway.
   * @returns the recorded state; undefined if no decision was needed, or its request failed
   */
  async rollBack(): Promise<TxnState | undefined> {
    this.#over = true;
    const { releaseTimeoutMs: msMax, logger } = this.#home.client.options;
    try {
      if (this.#parts.some(({ isDirty, hasUnconfirmedKeys }) => isDirty || hasUnconfirmedKeys)) {
        const { mayBeAcked } = this.#home.messages;
        this.mayHaveCommitted = this.#context.cluster !== undefined || mayBeAcked;
        const state = await this.#decide("rollback", msMax);
        this.mayHaveCommitted = state === "commit" || mayBeAcked;
        return state;
      }
      await this.#each((part) => part.releaseAll());
    } catch (error) {
      const fields = { txn_id: this.txnId, error: String(error) };
      logger.warn("client.transaction.rollback_failed", fields);
    } finally {
      await this.#each((part) => part.end());
    }
    return undefined;
  }

  get #parts(): readonly TransactionPart[] {
    return [...this.#byClient.values()];
  }

  #partOf(client: QueueCalls): TransactionPart {
    const part = this.#byClient.get(client.shared) ?? new TransactionPart(client, this.#context);
    this.#byClient.set(client.shared, part);
    return part;
  }

  async #each(step: (part: TransactionPart) => Promise<void>): Promise<void> {
    await Promise.all(this.#parts.map(step));
  }

  async #decide(state: Outcome, msMax: number): Promise<TxnState> {
    await this.#each(({ messages }) => messages.beforeDecision());
    const { client } = this.#home;
    const { txnId, correlationId, cluster } = this.#context;
    try {
      const result = await decideTransaction({
        txnId,
        state,
        txnLocal: cluster === undefined,
        holdings: this.#parts.map((part) => part.holdings(state)),
        clock: client.options.clock,
        call: client.carrierCall({ correlationId }),
        msMax,
      });
      const rollback = result.state === "rollback" || undefined;
      if (result.wasRefused) await this.#each((part) => part.releaseAll(rollback));
      return result.state;
    } catch (error) {
      // Without the right to decide, at least free the keys rather than let them expire.
      if (error instanceof ForbiddenError) await this.#each((part) => part.releaseAll(true));
      throw error;
    }
  }
}

function rolledBackError(txnId: string): Error {
  return failure(
    "txn_conflict",
    `transaction ${txnId} was rolled back before it could commit: a lease ran out, or somebody ` +
      "decided it",
    { operation: "commit" },
  );
}
