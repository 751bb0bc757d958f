import { ForbiddenError, failure, LockdConfigError } from "../../api/errors.ts";
import type { Outcome } from "../../api/islands.ts";
import type { TxnState } from "../../api/transactions.ts";
import { anySignal } from "../call-options.ts";
import { type ClientBase, type ClientShared, insideOf } from "../client-base.ts";
import type { HeldLease } from "../held-lease.ts";
import { asUnknown } from "../outcome.ts";
import type { QueueCalls } from "../queue/queue-calls.ts";
import type { AcquireRequest } from "../types.ts";
import { decideTransaction } from "./decision.ts";
import { OneCluster } from "./one-cluster.ts";
import { islandsCommitMsMax, isRefusal } from "./own-txn.ts";
import { type PartTerms, TransactionPart } from "./transaction-part.ts";
import type { Transaction } from "./txn-types.ts";
import { WaitBudget } from "./wait-budget.ts";

/** Milliseconds for finding out whether a commit was recorded; a restart of a server takes less. */
const commitMsMax = 30_000;

/** The options of one run of a transaction, with defaults filled in. */
interface TransactionTerms {
  readonly txnId: string;
  readonly attempt: number;
  readonly owner: string;
  readonly ttlMs: number;
  readonly waitMs: AcquireRequest["waitMs"];
  readonly islands: boolean;
  readonly correlationId: string | undefined;
  /** The caller's signal and the limit of the whole call. */
  readonly signal: AbortSignal | undefined;
}

/** One run of a transaction's body. Modes: open, until `commit` or `rollBack` is called; over. */
export class RunningTransaction implements Transaction {
  readonly txnId: string;
  readonly attempt: number;
  readonly signal: AbortSignal;
  /** True from a commit, or a rollback over islands, until a server answers "rollback". */
  mayHaveCommitted = false;
  readonly #terms: PartTerms;
  readonly #home: TransactionPart;
  readonly #byClient = new Map<ClientShared, TransactionPart>();
  #over = false;

  constructor(client: QueueCalls, terms: TransactionTerms) {
    const { clock } = client.options;
    const lost = new AbortController();
    this.txnId = terms.txnId;
    this.attempt = terms.attempt;
    this.signal = anySignal(terms.signal, lost.signal);
    this.#terms = {
      ...terms,
      signal: this.signal,
      budget: new WaitBudget(clock, terms.waitMs),
      cluster: terms.islands ? new OneCluster(clock) : undefined,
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
   * The body's own ack has committed it. What the body stages afterwards begins a new record under
   * the same id, whose rollback does not undo that commit.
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
    const other: ClientBase = insideOf(client, "tx.on");
    if (this.#terms.cluster !== undefined || other.shared === this.#home.client.shared) {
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
      const msMax = this.#terms.cluster === undefined ? commitMsMax : islandsCommitMsMax;
      this.mayHaveCommitted = true;
      const state = await this.#decide("commit", msMax).catch((error: unknown) => {
        throw isRefusal(error) || error instanceof LockdConfigError ? error : asUnknown(error);
      });
      this.mayHaveCommitted = state === "commit";
      if (state !== "commit") throw rolledBack(this.txnId);
    } finally {
      await this.#each((part) => part.end());
    }
  }

  /**
   * Discards everything. A failure is only logged: an undecided transaction expires anyway.
   * @returns the recorded state, if there was a decision to ask for and it was answered
   */
  async rollBack(): Promise<TxnState | undefined> {
    this.#over = true;
    const { releaseTimeoutMs: msMax, logger } = this.#home.client.options;
    try {
      if (this.#parts.some(({ isDirty, hasUnheard }) => isDirty || hasUnheard)) {
        const { mayBeAcked } = this.#home.messages;
        this.mayHaveCommitted = this.#terms.cluster !== undefined || mayBeAcked;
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
    const part = this.#byClient.get(client.shared) ?? new TransactionPart(client, this.#terms);
    this.#byClient.set(client.shared, part);
    return part;
  }

  async #each(step: (part: TransactionPart) => Promise<void>): Promise<void> {
    await Promise.all(this.#parts.map(step));
  }

  async #decide(state: Outcome, msMax: number): Promise<TxnState> {
    await this.#each(({ messages }) => messages.beforeDecision());
    const { client } = this.#home;
    const { txnId, correlationId, cluster } = this.#terms;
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

function rolledBack(txnId: string): Error {
  return failure(
    "txn_conflict",
    `transaction ${txnId} was rolled back before it could commit: a lease ran out, or somebody ` +
      "decided it",
    { operation: "commit" },
  );
}
