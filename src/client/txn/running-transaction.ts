/** One run of the body of a transaction, and its commit or rollback. */
import {
  ForbiddenError,
  failure,
  LockdApiError,
  LockdConfigError,
  LockdTimeoutError,
} from "../../api/errors.ts";
import type { Outcome } from "../../api/islands.ts";
import type { TxnState } from "../../api/transactions.ts";
import { OneCluster } from "../../features/islands/client/one-cluster.ts";
import type { StoreTransaction } from "../../features/sql/client/participants.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import { guard } from "../arguments/checked-calls.ts";
import { copyOfTree } from "../arguments/copies.ts";
import { transactionSignatures } from "../arguments/signatures.ts";
import {
  anySignal,
  callOptions,
  defaultOwner,
  positiveMs,
  transportOptions,
  ttlMsDefault,
} from "../calls/call-options.ts";
import type { Call, CallOptions } from "../calls/call-types.ts";
import { isRetryable } from "../calls/error-tests.ts";
import { asUnknown } from "../calls/outcome.ts";
import { WorkSignal } from "../calls/work-signal.ts";
import { type ClientBase, type ClientShared, internalsOf } from "../client-base.ts";
import { type HeldLease, isOwnConflict } from "../leases/held-lease.ts";
import { copyOfMessage, copyOfMessages, type QueueCalls } from "../queue/queue-calls.ts";
import type { Transaction } from "../types.ts";
import { decideTransaction } from "./decision.ts";
import { assertFinished } from "./failed-calls.ts";
import { islandsCommitMsMax, isRefusal, mintTxnId } from "./own-txn.ts";
import { transactionOverError } from "./transaction-messages.ts";
import { type TransactionContext, TransactionPart, WaitBudget } from "./transaction-part.ts";
import type { TransactionCalls, TransactionOptions } from "./txn-types.ts";

/** Codes, besides the retryable ones, after which a new run may succeed. */
const rerunCodes: ReadonlySet<string> = new Set([
  "waiting",
  "txn_conflict",
  "lease_required",
  "lease_expired",
  "fencing_mismatch",
  "queue_message_lease_mismatch",
]);

/** Milliseconds for finding out whether a commit was recorded; a restart of a server takes less. */
const commitMsMax = 30_000;

/** The options of one run of a transaction, with defaults filled in. */
export interface RunOptions extends Omit<TransactionContext, "cluster" | "isOver" | "unfinished"> {
  readonly attempt: number;
  readonly islands: boolean;
}

/** Milliseconds that a transaction waits for all of its keys. */
const transactionWaitMsDefault = 30_000;

/** The options of a new run, with a new id. `work` must follow the limit of the whole call. */
export function runOptions(
  clock: ClientClock,
  options: TransactionOptions & Pick<CallOptions, "correlationId">,
  attempt: number,
  work = new WorkSignal([]),
): RunOptions {
  const { owner = defaultOwner(), ttlMs = ttlMsDefault, correlationId } = options;
  return {
    txnId: mintTxnId(clock.wallMs()),
    attempt,
    owner,
    ttlMs: positiveMs("ttlMs", ttlMs),
    islands: options.islands === true,
    correlationId,
    budget: new WaitBudget(clock, options.waitMs ?? transactionWaitMsDefault),
    signal: work.signal,
    lost: (error) => work.abort(error),
  };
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
  /** By the names in `tx.on`: an island stays the same for the whole run. */
  readonly #byName = new Map<string, Promise<TransactionPart>>();
  /** The lookups of enqueues in flight, which the commit waits for as it does for any enqueue. */
  readonly #enqueueLookups = new Set<Promise<unknown>>();
  #over = false;

  constructor(client: QueueCalls, context: RunOptions) {
    const { clock } = client.options;
    this.txnId = context.txnId;
    this.attempt = context.attempt;
    this.signal = context.signal;
    this.#context = {
      ...context,
      cluster: context.islands ? new OneCluster(clock) : undefined,
      isOver: () => this.#over,
      unfinished: new Set(),
    };
    this.#home = this.#partOf(client);
  }

  /** A key whose lease ended while the body kept this process too busy to renew it. */
  get blockedLease(): HeldLease | undefined {
    return this.#parts.find(({ blockedLease }) => blockedLease !== undefined)?.blockedLease;
  }

  /**
   * True if the body's own ack has committed the transaction. What the body stages afterwards
   * begins a new record under the same id, whose rollback does not undo that commit.
   */
  get isAcked(): boolean {
    return this.#parts.some(({ messages }) => messages.isAcked);
  }

  /** True if a key or message takes part on our own store. */
  get holdsAnything(): boolean {
    return this.#home.held.length > 0 || this.#home.messages.hasEnqueued;
  }

  readonly acquire: Transaction["acquire"] = (key, o) => this.#home.acquire(key, o);

  readonly acquireAll: Transaction["acquireAll"] = (keys, o) => this.#home.acquireAll(keys, o);

  readonly dequeue: Transaction["dequeue"] = (queue, o) => this.#home.dequeue(queue, o);

  readonly dequeueWithState: Transaction["dequeueWithState"] = (queue, o) =>
    this.#home.dequeueWithState(queue, o);

  readonly enqueue: Transaction["enqueue"] = (queue, payload, o) =>
    this.#home.enqueue(queue, payload, o);

  readonly enqueueMany: Transaction["enqueueMany"] = (queue, messages, o) =>
    this.#home.enqueueMany(queue, messages, o);

  readonly on: Transaction["on"] = (client) => {
    if (typeof client === "string") return this.#onNamed(client);
    const other: ClientBase = internalsOf(client, "tx.on");
    if (this.#context.cluster !== undefined || other.shared === this.#home.client.shared) {
      return this.#partOf(other as QueueCalls);
    }
    const message = "tx.on takes another client only in a transaction with { islands: true }";
    throw new LockdConfigError("invalid_option", message);
  };

  /** Closes the transaction to the body. @throws when a key or message is lost */
  async checkCommit(): Promise<void> {
    if (this.#enqueueLookups.size > 0) await Promise.all(this.#enqueueLookups);
    this.#over = true;
    await this.#each((part) => part.assertHeld());
    assertFinished(this.txnId, this.#context.unfinished);
  }

  /**
   * Makes everything visible.
   * @throws LeaseLostError or txn_conflict after it was rolled back; an error with `outcomeUnknown`
   */
  async commit(): Promise<void> {
    try {
      await this.checkCommit();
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
      await this.end();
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
      // A plain release would commit a change that is still on its way, or whose call has failed.
      await this.#each((part) => part.releaseAll(true));
    } catch (error) {
      const fields = { txn_id: this.txnId, error: String(error) };
      logger.warn("client.transaction.rollback_failed", fields);
    } finally {
      await this.end();
    }
    return undefined;
  }

  /** Hands the local transaction over to a database, which decides it. `end` must follow. */
  async handOver(): Promise<StoreTransaction> {
    const { client, held, messages } = this.#home;
    await messages.beforeDecision();
    await messages.ensureRecorded();
    const call = transportOptions(client, { correlationId: this.#context.correlationId });
    return { txnId: this.txnId, transactions: client.lockd.transactions, participants: held, call };
  }

  /** Stops all renewals. */
  async end(): Promise<void> {
    await this.#each((part) => part.end());
  }

  /** True if another run may succeed after this error. */
  isWorthRerun(error: unknown): boolean {
    if (error instanceof LockdTimeoutError || isOwnConflict(error)) return true;
    if (error instanceof LockdApiError && rerunCodes.has(error.code)) return true;
    return isRetryable(error);
  }

  protected assertOpen(operation: string): void {
    if (this.#over) throw transactionOverError(this.txnId, operation);
  }

  get #parts(): readonly TransactionPart[] {
    return [...this.#byClient.values()];
  }

  #onNamed(name: string): TransactionCalls {
    const { client } = this.#home;
    const { islands } = client.shared;
    if (this.#context.cluster === undefined || islands === undefined) {
      const needed = islands ? "a transaction with { islands: true }" : "a client of createClient";
      throw new LockdConfigError(
        "invalid_option",
        `tx.on takes an island's name only in ${needed}`,
      );
    }
    const lookUp = async (o: Call<object> | undefined): Promise<TransactionPart> => {
      this.assertOpen("on");
      const { signal, correlationId } = this.#context;
      const options = { correlationId, ...callOptions(o) };
      const call = transportOptions(client, {
        ...options,
        signal: anySignal(options.signal, signal),
      });
      const other = await islands.reach(name, call);
      other.useNamespace(client.namespace);
      return this.#partOf(other as ClientBase as QueueCalls);
    };
    const part = (o: Call<object> | undefined): Promise<TransactionPart> => {
      const found = this.#byName.get(name) ?? lookUp(o);
      this.#byName.set(name, found);
      found.catch(() => this.#byName.delete(name));
      return found;
    };
    const send = async <T>(
      o: Call<object> | undefined,
      to: (part: TransactionPart) => Promise<T>,
    ) => {
      const found = part(o);
      this.#enqueueLookups.add(found);
      try {
        return await to(await found);
      } finally {
        this.#enqueueLookups.delete(found);
      }
    };
    const calls: TransactionCalls = {
      acquire: async (given, o) => {
        const key = copyOfTree(given);
        return await (await part(o)).acquire(key, o);
      },
      acquireAll: async (given, o) => {
        const keys = copyOfTree(given);
        return await (await part(o)).acquireAll(keys, o);
      },
      dequeue: async (queue, o) => await (await part(o)).dequeue(queue, o),
      dequeueWithState: async (queue, o) => await (await part(o)).dequeueWithState(queue, o),
      enqueue: async (queue, payload, o) => {
        const message = copyOfMessage(payload, callOptions(o));
        return await send(o, (found) => found.enqueue(queue, ...message));
      },
      enqueueMany: async (queue, given, o) => {
        const messages = copyOfMessages(given, callOptions(o));
        return await send(o, (found) => found.enqueueMany(queue, ...messages));
      },
    };
    return guard(calls, transactionSignatures);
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
      return await decideTransaction({
        txnId,
        state,
        txnLocal: cluster === undefined,
        holdings: this.#parts.map((part) => part.holdings(state)),
        clock: client.options.clock,
        call: transportOptions(client, { correlationId }),
        msMax,
        releaseAll: (rollback) => this.#each((part) => part.releaseAll(rollback || undefined)),
      });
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
