/** A transaction's keys and messages on one store. */

import { LockdConfigError, ServerDrainingError } from "../../api/errors.ts";
import type { Outcome } from "../../api/islands.ts";
import type { KeyAddress } from "../../api/keys.ts";
import {
  acquiredKey,
  keyName,
  lockOrderName,
  normalizeKey,
  normalizeNamespace,
} from "../../api/names.ts";
import type { ExpectedParticipant } from "../../api/transactions.ts";
import type { TransportCall } from "../../api/transport-call.ts";
import { checkOptions } from "../arguments/argument-checks.ts";
import { checkCalls } from "../arguments/checked-calls.ts";
import { withoutNulls } from "../arguments/copies.ts";
import { anySignal, callOptions } from "../calls/call-options.ts";
import type { Call, CallOptions } from "../calls/call-types.ts";
import { leftUntilAbort } from "../calls/holder-calls.ts";
import { sentMessagesOf } from "../calls/sent-messages.ts";
import type { Signatures } from "../calls/signatures.ts";
import { isKeyOf } from "../leases/acquire.ts";
import { acquireLease } from "../leases/confirmed-acquire.ts";
import { type HeldLease, isOutcomeUnknown } from "../leases/held-lease.ts";
import type { LeaseOptions, UpdateResult } from "../leases/lease-types.ts";
import { Session } from "../leases/session.ts";
import { checkNamespace, leaseOptions } from "../leases/with-lease.ts";
import type { QueueCalls } from "../queue/queue-calls.ts";
import { dequeueOptions, queue, queueSignatures } from "../queue/queue-signatures.ts";
import { failuresOf, givingBack } from "../retry/recent-failures.ts";
import { stateIfKnown } from "./by-id.ts";
import { expectedOf, type Island, type StoreParticipants } from "./own-txn.ts";
import {
  type RunContext,
  TransactionMessages,
  transactionOverError,
} from "./transaction-messages.ts";
import type { DistributedRun } from "./txn-ports.ts";
import type { TransactionAcquire, TransactionCalls, TransactionKey } from "./txn-types.ts";
import type { WaitBudget } from "./wait-budget.ts";

const anyOptions = ["options?", "object"] as const;

export const transactionSignatures = {
  acquire: [["key", "any"], anyOptions],
  acquireAll: [["keys", "list"], anyOptions],
  enqueue: queueSignatures.enqueue,
  enqueueMany: queueSignatures.enqueueMany,
  dequeue: [queue, ["options?", dequeueOptions]],
  dequeueWithState: [queue, ["options?", dequeueOptions]],
} as const satisfies Signatures<TransactionCalls>;

export interface TransactionContext extends RunContext {
  readonly correlationId: string | undefined;
  readonly budget: WaitBudget;
  /** Undefined if the transaction is local. */
  readonly distributed: DistributedRun | undefined;
  /** Makes the transaction notice when the body reads this object's `txnId`. */
  readonly watchTxnId: (object: { readonly txnId: string }) => void;
}

type KeyRequest = TransactionAcquire & { readonly namespace: string };

/** A lease that may expire within this many milliseconds is renewed before the commit. */
const sureMarginMs = 1_000;

/** The keys and messages that a transaction holds through one client, that is, on one store. */
export class TransactionPart implements TransactionCalls {
  readonly client: QueueCalls;
  readonly messages: TransactionMessages;
  /** The client's island, in a distributed transaction. It is set before anything is sent. */
  member: Island | undefined;
  /** True if the store has participants that have joined by the id, and not through this run. */
  hasOthers = false;
  readonly #context: TransactionContext;
  readonly #taken = new Map<string, Promise<TransactionSession>>();
  /** By folded name, the names in `#taken` that differ only in case or by a namespace prefix. */
  readonly #spellings = new Map<string, string[]>();
  readonly #granted = new Map<string, TransactionSession>();
  /** Keys whose acquire has an unknown outcome, so that they may be held. */
  readonly #unconfirmed = new Map<string, KeyRequest>();

  constructor(client: QueueCalls, context: TransactionContext) {
    this.client = client;
    this.#context = context;
    const admit = context.distributed && ((call: TransportCall) => this.#admit(call));
    const clusterId = () => this.member?.clusterId;
    const expected = () => this.expected;
    this.messages = new TransactionMessages(client, { ...context, admit, clusterId, expected });
    checkCalls<TransactionPart>(this, transactionSignatures);
  }

  /** A key whose lease ended while the body kept this process too busy to renew it. */
  get blockedLease(): HeldLease | undefined {
    return this.leases.find(({ keeper }) => keeper?.wasBlocked === true);
  }

  readonly acquire: TransactionCalls["acquire"] = async (key, options) =>
    await this.#take(this.#requestOf(key, options), callOptions(options));

  readonly acquireAll: TransactionCalls["acquireAll"] = async (keys, options) => {
    const requested = keys.map((key) => this.#requestOf(key, options));
    const byName = new Map(requested.map((request) => [lockOrderName(request), request]));
    const sorted = [...byName].sort(([first], [second]) => (first < second ? -1 : 1));
    const fresh: string[] = [];
    const found = new Map<string, TransactionKey>();
    try {
      for (const [name, request] of sorted) {
        if (!this.#taken.has(name)) fresh.push(name);
        found.set(name, await this.#take(request, callOptions(options)));
      }
    } catch (error) {
      await Promise.all(fresh.map((name) => this.#release(name)));
      throw error;
    }
    // The compiler cannot see that `map` keeps the length of a tuple.
    return requested.map((request) => found.get(lockOrderName(request))) as never;
  };

  readonly dequeue: TransactionCalls["dequeue"] = async (queue, options) =>
    await this.#openMessages("dequeue").dequeue(queue, options);

  readonly dequeueWithState: TransactionCalls["dequeueWithState"] = async (queue, options) =>
    await this.#openMessages("dequeue").dequeueWithState(queue, options);

  readonly enqueue: TransactionCalls["enqueue"] = async (queue, payload, options) =>
    await this.#openMessages("enqueue").enqueue(queue, payload, options);

  readonly enqueueMany: TransactionCalls["enqueueMany"] = async (queue, messages, options) =>
    await this.#openMessages("enqueueMany").enqueueMany(queue, messages, options);

  /** True if something may be staged or delivered, so that the transaction needs a decision. */
  get isDirty(): boolean {
    return this.hasOthers || this.messages.any || this.leases.some(({ dirty }) => dirty);
  }

  /** Asks whether others have joined by the id, and sets `hasOthers`. */
  async findOthers(limits: Pick<TransportCall, "leaseLeftMs" | "timeoutMs">): Promise<void> {
    const { txnId, correlationId, distributed } = this.#context;
    const { lockd } = this.client;
    const call = this.client.transportOptions({ correlationId, ...limits });
    const sent = sentMessagesOf(this.client.options);
    const state = sent.has(txnId)
      ? "pending"
      : await stateIfKnown(lockd, txnId, call, !distributed);
    // The commit must report a rollback, unless the body has asked for that by the id.
    this.hasOthers = state === "pending" || (state === "rollback" && sent.isHeld(txnId));
    if (this.hasOthers && distributed !== undefined) await this.#admit(call);
  }

  /** True if a key may be held that only a decision can release. */
  get hasUnconfirmedKeys(): boolean {
    return this.#unconfirmed.size > 0;
  }

  /** The keys that it surely holds, and the messages that it has taken. */
  get held(): readonly KeyAddress[] {
    const keys = this.leases.map((lease) => lease.address());
    return [...keys, ...this.messages.participants()].map(({ namespace, key }) => ({
      namespace,
      key,
    }));
  }

  get leases(): readonly HeldLease[] {
    return [...this.#granted.values()].map(({ lease }) => lease);
  }

  /** The changes and messages that the store has confirmed. */
  get expected(): readonly ExpectedParticipant[] {
    const keys = this.leases.map(expectedOf);
    return [...keys.filter(({ changes }) => changes !== 0), ...this.messages.expected];
  }

  /** What takes part in a decision for `state`. */
  holdings(state: Outcome): StoreParticipants {
    return {
      transactions: this.client.lockd.transactions,
      failures: failuresOf(this.client.lockd),
      member: this.member,
      hasOthers: this.hasOthers,
      leases: this.leases,
      others: [
        ...[...this.#unconfirmed.values()].map(participantOf),
        ...this.messages.participants(),
      ],
      expected: this.expected,
      settlements: this.messages.settlements(state),
    };
  }

  /** As `#release`, for all keys. */
  async releaseAll(rollback?: true): Promise<void> {
    await Promise.all([...this.#granted.keys()].map((name) => this.#release(name, rollback)));
  }

  /** Waits for pending changes and checks that every key is still held. @throws LeaseLostError */
  async assertHeld(): Promise<void> {
    const granted = [...this.#granted.values()];
    // Changes that the body did not await are part of the transaction too.
    await Promise.all(granted.map(({ lease }) => lease.changes.run(async () => {})));
    for (const { signal } of granted) {
      if (signal.aborted && !(signal.reason instanceof ServerDrainingError)) throw signal.reason;
    }
    const { clock, keepAliveTimeoutMs } = this.client.options;
    const unsure = granted.filter(
      ({ lease }) => (lease.hold?.sureUntil ?? 0) < clock.monotonicMs() + sureMarginMs,
    );
    await Promise.all(
      unsure.map((session) => session.keepAlive({ timeoutMs: keepAliveTimeoutMs })),
    );
    await this.messages.assertHeld();
  }

  async end(): Promise<void> {
    for (const { lease } of this.#granted.values()) lease.end();
    await this.messages.end();
  }

  /** The lease's options may stand beside the key, or in the options of the call. */
  #requestOf(
    key: string | TransactionAcquire,
    options: Call<LeaseOptions> | undefined,
  ): KeyRequest {
    const named = typeof key === "string" ? { key } : key;
    checkOptions("acquire", leaseOptions, { ...options, ...named });
    const { namespace, owner, ttlMs, waitMs, ifNotExists, backoff } = callOptions(options);
    const given: TransactionAcquire = { owner, ttlMs, waitMs, ifNotExists, backoff, ...named };
    const request = withoutNulls(given, leaseOptions);
    if (request.namespace === undefined)
      checkNamespace("acquire", this.client.namespace, namespace);
    if (typeof request.key !== "string" || request.key.trim() === "") {
      throw new LockdConfigError("missing_key", "a transaction takes keys by their names");
    }
    return { ...request, namespace: request.namespace ?? this.client.namespace };
  }

  #take(request: KeyRequest, call: CallOptions): Promise<TransactionSession> {
    const name = lockOrderName(request);
    const known = this.#taken.get(name);
    if (known !== undefined) return known;
    const alike = this.#spellings.get(keyName(request)) ?? [];
    this.#spellings.set(keyName(request), [...alike.filter((spelling) => spelling !== name), name]);
    const others = alike.flatMap((spelling) => this.#taken.get(spelling) ?? []);
    const taking =
      others.length === 0
        ? this.#acquire(name, request, call)
        : this.#acquireUnlessHeld(others, request, call);
    this.#taken.set(name, taking);
    taking.catch((error) => {
      this.#taken.delete(name);
      // An aborted acquire may have been granted too.
      if (
        isOutcomeUnknown(error) ||
        this.#context.signal.aborted ||
        call.signal?.aborted === true
      ) {
        this.#unconfirmed.set(name, request);
      }
    });
    return taking;
  }

  /** One of the `others` may be this key already; in a folding namespace it is. */
  async #acquireUnlessHeld(
    others: readonly Promise<TransactionSession>[],
    request: KeyRequest,
    call: CallOptions,
  ): Promise<TransactionSession> {
    for (const other of others) {
      const session = await other.catch(() => undefined);
      if (session === undefined) continue;
      if (await isKeyOf(session.lease, request, session.lease.transportOptions(call)))
        return session;
    }
    return this.#acquire(lockOrderName(request), request, call);
  }

  async #acquire(
    name: string,
    request: KeyRequest,
    { signal, ...call }: CallOptions,
  ): Promise<TransactionSession> {
    this.#assertOpen("acquire");
    const { owner, ttlMs, txnId, correlationId, budget, distributed, leaseLeftMs } = this.#context;
    const { owner: by = owner, ttlMs: heldMs = ttlMs } = request;
    const requested = {
      ...request,
      owner: by,
      ttlMs: heldMs,
      txnId,
      txnLocal: distributed === undefined,
    };
    const options = {
      correlationId,
      leaseLeftMs,
      ...call,
      signal: anySignal(signal, this.#context.signal),
    };
    if (distributed !== undefined) {
      await this.#admit(this.client.transportOptions(options));
      this.#assertOpen("acquire");
    }
    const { lease } = await budget.spend(request.waitMs, (waitMs) =>
      acquireLease(this.client, { ...requested, waitMs }, options),
    );
    lease.workLeftMs = () => leftUntilAbort(this.#context.signal);
    const session = this.client.adopt(new TransactionSession(lease));
    this.#context.watchTxnId(session);
    this.#granted.set(name, session);
    if (this.#context.isOver()) {
      await this.#release(name);
      this.#assertOpen("acquire");
    }
    session.startKeepAlive();
    session.signal.addEventListener("abort", () => this.#context.lost(session.signal.reason), {
      once: true,
    });
    return session;
  }

  #openMessages(operation: string): TransactionMessages {
    this.#assertOpen(operation);
    return this.messages;
  }

  #assertOpen(operation: string): void {
    if (this.#context.isOver()) throw transactionOverError(this.#context.txnId, operation);
  }

  async #admit(call: TransportCall): Promise<void> {
    this.member = await this.#context.distributed?.admit(this.client.lockd, call);
  }

  /** Releases an unchanged key without deciding the transaction, or rolls a changed one back. */
  async #release(name: string, rollback?: true): Promise<void> {
    const granted = this.#granted.get(name);
    this.#granted.delete(name);
    this.#taken.delete(name);
    if (granted === undefined) return;
    const { lease } = granted;
    const { releaseTimeoutMs: timeoutMs, logger } = this.client.options;
    const failure = failuresOf(lease.lockd)?.preceding(lease.usedAtMs);
    lease.end();
    try {
      await givingBack(failure, lease.transportOptions({ timeoutMs }), (call) =>
        lease.sendRelease({ rollback }, call),
      );
    } catch (error) {
      const fields = { txn_id: this.#context.txnId, error: String(error) };
      logger.warn("client.transaction.release_failed", fields);
    }
  }
}

/** The key as it is spelled; the store folds it if its namespace does. */
function participantOf(request: KeyRequest) {
  const namespace = normalizeNamespace(request.namespace, request.namespace);
  return { namespace, key: normalizeKey(acquiredKey(request), true) };
}

/** A key of a transaction; only the transaction can release it. */
class TransactionSession extends Session {
  constructor(lease: HeldLease) {
    super(lease, "handler");
  }

  /** Rejects: the release of one key would decide all of them. */
  override async release(): Promise<void> {
    throw notAllowedError("released");
  }

  /** The transaction's decision may be on its way, so a closing client leaves the key alone. */
  override async giveUp(): Promise<void> {}

  override async updateAndRelease(): Promise<UpdateResult> {
    throw notAllowedError("committed");
  }

  override async saveAndRelease(): Promise<UpdateResult> {
    throw notAllowedError("committed");
  }

  override async close(): Promise<void> {}

  override async [Symbol.asyncDispose](): Promise<void> {}
}

function notAllowedError(what: string): LockdConfigError {
  const message = `a key of a transaction is not ${what} by itself: return from its body, or throw`;
  return new LockdConfigError("invalid_option", message);
}
