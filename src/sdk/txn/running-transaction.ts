import { ForbiddenError, failure, LeaseLostError, LockdConfigError } from "../../api/errors.ts";
import { normalizeKey, normalizeNamespace } from "../../api/names.ts";
import type { ClientClock } from "../../host/client-ports.ts";
import { acquireLease } from "../acquire.ts";
import { anySignal, callOptions } from "../call-options.ts";
import { type HeldLease, isOutcomeUnknown } from "../held-lease.ts";
import type { QueueCalls } from "../queue/queue-calls.ts";
import { Session } from "../session.ts";
import type { AcquireRequest, CallOptions, UpdateResult } from "../types.ts";
import { decideSurely } from "./own-txn.ts";
import { TransactionMessages, transactionOver } from "./transaction-messages.ts";
import type { Transaction, TransactionAcquire, TransactionKey } from "./txn-types.ts";

/** Milliseconds for finding out whether a commit was recorded; a restart of a server takes less. */
const commitMsMax = 30_000;

/** The options of one run of a transaction, with defaults filled in. */
interface TransactionTerms {
  readonly txnId: string;
  readonly attempt: number;
  readonly owner: string;
  readonly ttlMs: number;
  readonly waitMs: AcquireRequest["waitMs"];
  readonly correlationId: string | undefined;
  /** The caller's signal and the limit of the whole call. */
  readonly signal: AbortSignal | undefined;
}

type KeyRequest = TransactionAcquire & { readonly namespace: string };

/** Milliseconds. A lease that may run out this soon is renewed before anything is committed. */
const sureMarginMs = 1_000;

/**
 * One run of a transaction's body. Modes: open, until `commit` or `rollBack` is called; then over,
 * when a key that is still granted is released at once.
 */
export class RunningTransaction implements Transaction {
  readonly txnId: string;
  readonly attempt: number;
  readonly signal: AbortSignal;
  readonly #client: QueueCalls;
  readonly #terms: TransactionTerms;
  readonly #budget: WaitBudget;
  readonly #lost = new AbortController();
  readonly #taken = new Map<string, Promise<TransactionSession>>();
  readonly #granted = new Map<string, TransactionSession>();
  /** Keys whose acquire has an unknown outcome, so that they may be held. */
  readonly #unheard = new Map<string, KeyRequest>();
  readonly #messages: TransactionMessages;
  #over = false;

  constructor(client: QueueCalls, terms: TransactionTerms) {
    this.#client = client;
    this.#terms = terms;
    this.#budget = new WaitBudget(client.options.clock, terms.waitMs);
    this.txnId = terms.txnId;
    this.attempt = terms.attempt;
    this.signal = anySignal(terms.signal, this.#lost.signal);
    const own = { ...terms, signal: this.signal };
    this.#messages = new TransactionMessages(client, own, (error) => this.#lost.abort(error));
  }

  /** A key whose lease ended while the body kept this process too busy to renew it. */
  get starved(): HeldLease | undefined {
    return [...this.#granted.values()].find(({ lease }) => lease.keeper?.starved === true)?.lease;
  }

  readonly acquire: Transaction["acquire"] = async (key, o) =>
    await this.#take(this.#requestOf(key), callOptions(o));

  readonly acquireAll: Transaction["acquireAll"] = async (keys, o) => {
    const asked = keys.map((key) => this.#requestOf(key));
    const byName = new Map(asked.map((request) => [nameOf(request), request]));
    const sorted = [...byName].sort(([a], [b]) => (a < b ? -1 : 1));
    const fresh: string[] = [];
    const found = new Map<string, TransactionKey>();
    try {
      for (const [name, request] of sorted) {
        if (!this.#taken.has(name)) fresh.push(name);
        found.set(name, await this.#take(request, callOptions(o)));
      }
    } catch (error) {
      await Promise.all(fresh.map((name) => this.#release(name)));
      throw error;
    }
    return asked.flatMap((request) => found.get(nameOf(request)) ?? []);
  };

  readonly dequeue: Transaction["dequeue"] = async (queue, o) =>
    await this.#joining("dequeue").dequeue(queue, o);

  readonly dequeueWithState: Transaction["dequeueWithState"] = async (queue, o) =>
    await this.#joining("dequeue").dequeueWithState(queue, o);

  readonly enqueue: Transaction["enqueue"] = async (queue, payload, o) =>
    await this.#joining("enqueue").enqueue(queue, payload, o);

  /**
   * Makes everything visible at once.
   * @throws LeaseLostError or txn_conflict after it was rolled back; an error with `outcomeUnknown`
   */
  async commit(): Promise<void> {
    this.#over = true;
    try {
      await this.#assertHeld();
    } catch (error) {
      await this.rollBack();
      throw error;
    }
    try {
      if (!this.#isDirty()) {
        await Promise.all([...this.#granted.keys()].map((name) => this.#release(name)));
        return;
      }
      const state = await this.#decide("commit", commitMsMax);
      if (state !== "commit") throw rolledBack(this.txnId);
    } finally {
      await this.#end();
    }
  }

  /** Discards everything. A failure is only logged: an undecided transaction expires anyway. */
  async rollBack(): Promise<void> {
    this.#over = true;
    const { releaseTimeoutMs: msMax, logger } = this.#client.options;
    try {
      if (this.#isDirty() || this.#unheard.size > 0) await this.#decide("rollback", msMax);
      else await Promise.all([...this.#granted.keys()].map((name) => this.#release(name)));
    } catch (error) {
      const fields = { txn_id: this.txnId, error: String(error) };
      logger.warn("client.transaction.rollback_failed", fields);
    } finally {
      await this.#end();
    }
  }

  #requestOf(key: string | TransactionAcquire): KeyRequest {
    const request: TransactionAcquire = typeof key === "string" ? { key } : key;
    if (typeof request.key !== "string" || request.key.trim() === "") {
      throw new LockdConfigError("missing_key", "a transaction takes keys by their names");
    }
    return { ...request, namespace: request.namespace ?? this.#client.namespace };
  }

  #take(request: KeyRequest, call: CallOptions): Promise<TransactionSession> {
    const name = nameOf(request);
    const known = this.#taken.get(name);
    if (known !== undefined) return known;
    const taking = this.#acquire(name, request, call);
    this.#taken.set(name, taking);
    taking.catch((error) => {
      this.#taken.delete(name);
      // An aborted acquire may have been granted too.
      if (isOutcomeUnknown(error) || this.signal.aborted || call.signal?.aborted === true) {
        this.#unheard.set(name, request);
      }
    });
    return taking;
  }

  async #acquire(
    name: string,
    request: KeyRequest,
    { signal, ...call }: CallOptions,
  ): Promise<TransactionSession> {
    this.#assertOpen("acquire");
    const { owner, ttlMs, txnId, correlationId } = this.#terms;
    const { owner: by = owner, ttlMs: heldMs = ttlMs } = request;
    const asked = { ...request, owner: by, ttlMs: heldMs, txnId };
    const options = { correlationId, ...call, signal: anySignal(signal, this.signal) };
    const { lease } = await this.#budget.spend(request.waitMs, (waitMs) =>
      acquireLease(this.#client, { ...asked, waitMs }, options),
    );
    const session = this.#client.adopt(new TransactionSession(lease));
    this.#granted.set(name, session);
    if (this.#over) {
      await this.#release(name);
      this.#assertOpen("acquire");
    }
    session.startKeepAlive();
    session.signal.addEventListener("abort", () => this.#lost.abort(session.signal.reason), {
      once: true,
    });
    return session;
  }

  #joining(operation: string): TransactionMessages {
    this.#assertOpen(operation);
    return this.#messages;
  }

  #assertOpen(operation: string): void {
    if (this.#over) throw transactionOver(this.txnId, operation);
  }

  #isDirty(): boolean {
    if (this.#messages.any) return true;
    return [...this.#granted.values()].some(({ lease }) => lease.dirty);
  }

  /** Releases an unchanged key without deciding the transaction, or rolls a changed one back. */
  async #release(name: string, rollback?: true): Promise<void> {
    const granted = this.#granted.get(name);
    this.#granted.delete(name);
    this.#taken.delete(name);
    if (granted === undefined) return;
    const { lease } = granted;
    const { releaseTimeoutMs: timeoutMs, logger } = this.#client.options;
    lease.end();
    try {
      await lease.lockd.release({ ...lease.address(), rollback }, lease.carrierCall({ timeoutMs }));
    } catch (error) {
      const fields = { txn_id: this.txnId, error: String(error) };
      logger.warn("client.transaction.release_failed", fields);
    }
  }

  /** Waits for pending changes and checks that every key is still held. @throws LeaseLostError */
  async #assertHeld(): Promise<void> {
    const granted = [...this.#granted.values()];
    // Changes that the body did not await are part of the transaction too.
    await Promise.all(granted.map(({ lease }) => lease.changes.run(async () => {}, undefined)));
    for (const { signal } of granted) {
      if (signal.reason instanceof LeaseLostError) throw signal.reason;
    }
    const { clock, keepAliveTimeoutMs } = this.#client.options;
    const unsure = granted.filter(
      ({ lease }) => (lease.hold?.sureUntil ?? 0) < clock.monotonicMs() + sureMarginMs,
    );
    await Promise.all(
      unsure.map((session) => session.keepAlive({ timeoutMs: keepAliveTimeoutMs })),
    );
    await this.#messages.assertHeld();
  }

  async #decide(state: "commit" | "rollback", msMax: number) {
    const { lockd, options } = this.#client;
    const { txnId, correlationId } = this.#terms;
    await this.#messages.beforeDecision();
    const keys = [...this.#granted.values(), ...this.#unheard.values()].map(participantOf);
    return await decideSurely({
      transactions: lockd.transactions,
      clock: options.clock,
      request: { txnId, state, participants: [...keys, ...this.#messages.participants()] },
      call: this.#client.carrierCall({ correlationId }),
      msMax,
    }).catch(async (error: unknown) => {
      // Without the right to decide, at least free the keys rather than let them expire.
      if (error instanceof ForbiddenError) {
        await Promise.all([...this.#granted.keys()].map((name) => this.#release(name, true)));
      }
      throw error;
    });
  }

  async #end(): Promise<void> {
    for (const { lease } of this.#granted.values()) lease.end();
    await this.#messages.end();
  }
}

function participantOf(request: { readonly namespace: string; readonly key: string }) {
  return {
    namespace: normalizeNamespace(request.namespace, request.namespace),
    key: normalizeKey(request.key),
  };
}

/** The sort key of the global lock order; the separator sorts before any character of a name. */
function nameOf(request: KeyRequest): string {
  const { namespace, key } = participantOf(request);
  return `${namespace}\n${key}`;
}

function rolledBack(txnId: string): Error {
  return failure(
    "txn_conflict",
    `transaction ${txnId} was rolled back before it could commit: a lease ran out, or somebody ` +
      "decided it",
    { operation: "commit" },
  );
}

/** A key of a transaction; only the transaction can release it. */
class TransactionSession extends Session {
  constructor(lease: HeldLease) {
    super(lease, "handler");
  }

  /** Rejects: the release of one key would decide all of them. */
  override async release(): Promise<void> {
    throw ofTransaction("released");
  }

  override async updateAndRelease(): Promise<UpdateResult> {
    throw ofTransaction("committed");
  }

  override async saveAndRelease(): Promise<UpdateResult> {
    throw ofTransaction("committed");
  }

  override async close(): Promise<void> {}

  override async [Symbol.asyncDispose](): Promise<void> {}
}

function ofTransaction(what: string): LockdConfigError {
  const message = `a key of a transaction is not ${what} by itself: return from its body, or throw`;
  return new LockdConfigError("invalid_option", message);
}

type WaitMs = AcquireRequest["waitMs"];

/** The time that the acquires of one transaction may wait, all together. */
class WaitBudget {
  readonly #clock: ClientClock;
  #leftMs: number;
  /** Acquires under way, and since when at least one is. */
  #waiting = 0;
  #sinceMs = 0;

  constructor(clock: ClientClock, total: WaitMs) {
    this.#clock = clock;
    this.#leftMs = msOf(total);
  }

  /** Runs an acquire with the remaining budget; concurrent waits are charged only once. */
  async spend<T>(own: WaitMs, acquire: (waitMs: WaitMs) => Promise<T>): Promise<T> {
    const mostMs = Math.min(this.#leftNow(), own === undefined ? Infinity : msOf(own));
    if (this.#waiting === 0) this.#sinceMs = this.#clock.monotonicMs();
    this.#waiting += 1;
    try {
      return await acquire(mostMs === Infinity ? "forever" : mostMs <= 0 ? "none" : mostMs);
    } finally {
      const left = this.#leftNow();
      this.#waiting -= 1;
      if (this.#waiting === 0) this.#leftMs = left;
    }
  }

  #leftNow(): number {
    if (this.#waiting === 0) return this.#leftMs;
    return Math.max(0, this.#leftMs - (this.#clock.monotonicMs() - this.#sinceMs));
  }
}

function msOf(wait: WaitMs): number {
  if (wait === "forever" || wait === undefined) return Infinity;
  return wait === "none" ? 0 : wait;
}
