import { ForbiddenError, failure, LockdApiError, SessionClosedError } from "../../api/errors.ts";
import type { Outcome } from "../../api/islands.ts";
import { messageKeyOf, stateKeyOf } from "../../api/names.ts";
import { tooManyParticipants, txnParticipantsMax } from "../../api/participant-limit.ts";
import type { MessageAddress } from "../../api/queues.ts";
import type { ExpectedParticipant } from "../../api/transactions.ts";
import type { TransportCall } from "../../api/transport-call.ts";
import { invalidOption } from "../arguments/argument-checks.ts";
import { anySignal, callOptions, ttlMsDefault } from "../calls/call-options.ts";
import type { Call, CallOptions } from "../calls/call-types.ts";
import { withoutRestartWait } from "../calls/holder-calls.ts";
import { type Hold, heldSince, LeaseKeeper } from "../leases/lease-keeper.ts";
import { loopExtender } from "../queue/extending-thread.ts";
import { Message } from "../queue/message.ts";
import { withCurrentEtag } from "../queue/message-fields.ts";
import { copyOfMessage, copyOfMessages, type QueueCalls } from "../queue/queue-calls.ts";
import type {
  DequeueOptions,
  NewMessage,
  Payload,
  QueueMessage,
  StatefulMessage,
} from "../queue/queue-types.ts";
import { presumedOwn } from "../retry/repeats.ts";
import { assertFinished, hadNoEffect, lostDequeueError, type Unfinished } from "./failed-calls.ts";
import type { ReleaseOrAck } from "./own-txn.ts";
import type { EnqueuedInTransaction, TransactionDequeue, TransactionEnqueue } from "./txn-types.ts";

/** A delivery older than this fraction of its lease time is extended before a commit. */
const staleFraction = 0.5;

/** What all stores of one run of a transaction have in common. */
export interface RunContext {
  readonly txnId: string;
  readonly owner: string;
  /** The TTL of its keys, and how far each renewal moves its deadline. */
  readonly ttlMs: number;
  readonly signal: AbortSignal;
  /** True from the commit or rollback on; a key that is granted then is released at once. */
  readonly isOver: () => boolean;
  /** Called when a key, a delivery or the transaction itself cannot be kept alive. */
  readonly lost: (error: unknown) => void;
  /** True if a database decides the transaction. */
  readonly hasDatabase?: boolean;
  /** True for a handler's transaction: an ack would commit only what it has done so far. */
  readonly refusesAcks?: boolean;
  readonly unfinished: Set<Unfinished>;
  /** For the calls that join the transaction; 0 while it holds nothing. */
  readonly leaseLeftMs: () => number;
}

interface MessagesContext extends RunContext {
  /** Set in a distributed transaction. It refuses a store that is no island of the cluster. */
  readonly admit: ((call: TransportCall) => Promise<void>) | undefined;
  /** Known once `admit` has succeeded. */
  readonly clusterId: () => string | undefined;
  /** What a commit expects of this store, keys included. */
  readonly expected: () => readonly ExpectedParticipant[];
}

type TxnDequeueOptions = DequeueOptions & CallOptions & { readonly signal: AbortSignal };

/**
 * The messages that a transaction dequeued and enqueued; they commit or roll back with it. They are
 * in one of these states:
 *
 * - Open: the body enqueues and dequeues. Each message in `#held` has an extender. From the first
 *   staged message on, `#deadlineKeeper` also postpones the transaction's deadline.
 * - Unable to commit (`#unconfirmed`): a dequeue has failed, or was still in flight at the commit,
 *   and may have taken a message that the body never saw. This is never cleared.
 * - Checked: `assertHeld` has awaited the enqueues and stopped the extenders. It has also extended
 *   each delivery that is stale, or not bound to the transaction.
 * - Over (`#isOver`): `beforeDecision` has stopped `#deadlineKeeper`, or `end` was called. This
 *   state is final. A message that a dequeue returns now is given back to its queue.
 *
 * These always hold:
 *
 * - `assertHeld` passes only if every message that the transaction may have taken is in `#held`.
 * - `#sent` counts an enqueue before it is sent, so `any` is true if a message may be staged.
 *   `#staged` has only the messages that surely are, and so no duplicates.
 * - `#deadlineKeeper` starts at most once, and never when the transaction is over.
 */
export class TransactionMessages {
  /** True once an enqueue has succeeded, if only as a duplicate. */
  hasEnqueued = false;
  readonly #client: QueueCalls;
  readonly #context: MessagesContext;
  readonly #held: Message[] = [];
  /** A failed dequeue that may have taken a message which the body never saw. */
  #unconfirmed: { readonly queue: string; readonly cause: unknown } | undefined;
  /** Postpones the deadline from the first enqueue until the decision. */
  #deadlineKeeper: LeaseKeeper | undefined;
  #isOver = false;
  /** Enqueues and dequeues in flight. */
  readonly #enqueues = new Set<Promise<unknown>>();
  readonly #dequeues = new Set<{ readonly queue: string; readonly cause: unknown }>();
  #sent = 0;
  readonly #staged: ExpectedParticipant[] = [];
  /** Named in a distributed decision, so that the leader knows to wait for this island. */
  #firstEnqueued: EnqueuedInTransaction | undefined;

  constructor(client: QueueCalls, context: MessagesContext) {
    this.#client = client;
    this.#context = context;
  }

  /** True when messages take part, so that the transaction needs a decision. */
  get any(): boolean {
    return this.#held.length > 0 || this.#sent > 0 || this.#unconfirmed !== undefined;
  }

  /** The messages that are surely staged or delivered. */
  get expected(): readonly ExpectedParticipant[] {
    return [...this.#staged, ...this.#held.map(participantOf)];
  }

  get deliveries(): readonly Message[] {
    return this.#held;
  }

  /** True if the body has sent an ack of its own, which commits the transaction. */
  get mayBeAcked(): boolean {
    return this.#held.some(({ mayBeAcked }) => mayBeAcked);
  }

  /** True if such an ack has succeeded. */
  get isAcked(): boolean {
    return this.#held.some(({ isAcked }) => isAcked);
  }

  /** A message that has come back before without a failure, and that a rollback returns again. */
  get repeated(): Message | undefined {
    return this.#held.find((held) => !held.settled && held.attempts > held.failureAttempts + 1);
  }

  dequeue(queue: string, given?: Call<TransactionDequeue>): Promise<QueueMessage | null> {
    return this.#take(queue, given, (options) => this.#client.dequeue(queue, options));
  }

  dequeueWithState(
    queue: string,
    given?: Call<TransactionDequeue>,
  ): Promise<StatefulMessage | null> {
    return this.#take(queue, given, (options) => this.#client.dequeueWithState(queue, options));
  }

  async enqueue(
    queue: string,
    payload: Payload,
    given: Call<TransactionEnqueue> = {},
  ): Promise<EnqueuedInTransaction> {
    const options = this.#joining(given);
    const message = this.#context.admit
      ? copyOfMessage(this.#client, queue, payload, options)
      : ([payload, options] as const);
    const send = async () => [await this.#client.enqueue(queue, message[0], message[1])] as const;
    return (await this.#stage("enqueue", options, send))[0];
  }

  async enqueueMany(
    queue: string,
    given: readonly NewMessage[],
    givenOptions: Call<TransactionEnqueue> = {},
  ): Promise<EnqueuedInTransaction[]> {
    const { txnId, admit, unfinished } = this.#context;
    const options = this.#joining(givenOptions);
    if (given.length === 0) return await this.#client.enqueueMany(queue, given, options);
    // A message with a dedupe key may be a duplicate, which takes no part.
    const surelyNew = given.filter((message) => !message?.dedupeKey).length;
    if (this.#staged.length + this.#held.length + surelyNew > txnParticipantsMax) {
      throw tooManyParticipants(txnId);
    }
    const messages = admit
      ? copyOfMessages(this.#client, queue, given, options)
      : ([given, options] as const);
    return await this.#stage("enqueueMany", options, async () => {
      const call: Unfinished = { queue };
      unfinished.add(call);
      // The first messages must last while the others are sent.
      if (!this.#isOver) this.#keepOpen();
      try {
        const sent = await this.#client.enqueueMany(queue, messages[0], messages[1]);
        unfinished.delete(call);
        return sent;
      } catch (cause) {
        if (!options.signal.aborted && hadNoEffect(cause)) unfinished.delete(call);
        call.cause = cause;
        throw cause;
      }
    });
  }

  #joining(options: Call<TransactionEnqueue>) {
    const { txnId, admit, leaseLeftMs } = this.#context;
    const provided = callOptions(options);
    const signal = anySignal(provided.signal, this.#context.signal);
    return { ...provided, txnId, txnLocal: admit === undefined, signal, leaseLeftMs };
  }

  async #stage<Sent extends readonly EnqueuedInTransaction[]>(
    operation: string,
    options: CallOptions,
    enqueue: () => Promise<Sent>,
  ): Promise<Sent> {
    const { txnId, admit, hasDatabase } = this.#context;
    const send = (): Promise<Sent> => {
      // Count it first: an enqueue of unknown outcome needs a decision too.
      this.#sent += 1;
      return enqueue();
    };
    const sending = admit ? this.#admit(operation, options).then(send) : send();
    this.#enqueues.add(sending);
    try {
      const sent = await sending;
      const staged = sent.filter(({ duplicate }) => !duplicate);
      const first = staged[0] ?? sent[0];
      if (admit && first?.txnId === txnId) this.#firstEnqueued ??= first;
      this.hasEnqueued = true;
      this.#staged.push(...staged.filter((result) => !presumedOwn.has(result)).map(participantOf));
      if ((staged.length > 0 || hasDatabase) && !this.#isOver) this.#keepOpen();
      return sent;
    } finally {
      this.#enqueues.delete(sending);
    }
  }

  /**
   * Prepares the commit. Waits for enqueues that the body did not await: arriving after the commit,
   * they would open a new transaction that nobody commits.
   * @throws the error of such an enqueue or of extending a lost delivery; txn_conflict when a
   * dequeue may have taken a message that the body never saw
   */
  async assertHeld(): Promise<void> {
    await Promise.all(this.#enqueues);
    this.#unconfirmed ??= [...this.#dequeues][0];
    if (this.#unconfirmed !== undefined)
      throw lostDequeueError(this.#context.txnId, this.#unconfirmed);
    const nowMs = this.#client.options.clock.monotonicMs();
    for (const message of this.#held) {
      await message.extender?.stop();
      // The commit checks the lease itself, so only one that may end before it is extended.
      const isFresh = nowMs - message.hold.sentAt < message.visibilityMs * staleFraction;
      if (isFresh) continue;
      await message.extendNow({ byMs: message.visibilityMs });
    }
  }

  participants(): readonly { readonly namespace: string; readonly key: string }[] {
    const sent = this.#firstEnqueued && participantOf(this.#firstEnqueued);
    const held = this.#held.flatMap((message) => {
      const { namespace, state } = message;
      return [
        { namespace, key: messageKeyOf(message) },
        ...(state === undefined ? [] : [{ namespace, key: stateKeyOf(message) }]),
      ];
    });
    return sent === undefined ? held : [...held, sent];
  }

  /** The acks or nacks of the deliveries, any of which decides the transaction. */
  settlements(state: Outcome): readonly ReleaseOrAck[] {
    const { queues } = this.#client.lockd;
    const settle = state === "commit" ? "ack" : "nack";
    return this.#held.map(
      (message) => (call) =>
        withCurrentEtag<MessageAddress, unknown>(message.address(), (to) =>
          queues[settle](to, call),
        ),
    );
  }

  /** Await this before deciding: a renewal after the decision would reopen the transaction. */
  async beforeDecision(): Promise<void> {
    this.#isOver = true;
    await this.#deadlineKeeper?.stop();
  }

  /**
   * Makes sure that the store has a record to prepare. A duplicate makes none, unless it is the
   * repetition of our own enqueue whose response was lost.
   */
  async ensureRecorded(): Promise<void> {
    if (!this.hasEnqueued || this.#staged.length > 0) return;
    await this.#postpone(ttlMsDefault, Number.POSITIVE_INFINITY, this.#context.leaseLeftMs);
  }

  /** Stops all extensions, however the transaction ended. */
  async end(): Promise<void> {
    this.#isOver = true;
    for (const message of this.#held) {
      await message.extender?.stop();
      message.extender = undefined;
      await message.payload.close();
    }
  }

  async #admit(operation: string, options: CallOptions): Promise<void> {
    await this.#context.admit?.(this.#client.transportOptions(options));
    if (this.#isOver) throw transactionOverError(this.#context.txnId, operation);
  }

  /**
   * Dequeues. If the response is lost, a message may have joined the transaction, and a commit
   * would ack it unprocessed. So the transaction can no longer commit, even if the body catches the
   * error.
   */
  async #take<M extends QueueMessage>(
    queue: string,
    provided: Call<TransactionDequeue> | undefined,
    dequeue: (options: TxnDequeueOptions) => Promise<M | null>,
  ): Promise<M | null> {
    const { txnId, owner, signal: over, admit, isOver, leaseLeftMs } = this.#context;
    const o = callOptions(provided);
    const signal = anySignal(o.signal, over);
    const joining = { txnId, txnLocal: admit === undefined, signal, leaseLeftMs };
    if (admit) await this.#admit("dequeue", { ...o, ...joining });
    // The commit would ack a message that arrives after its checks, although the body never saw it.
    if (isOver()) throw transactionOverError(txnId, "dequeue");
    const taking = { queue, cause: undefined };
    this.#dequeues.add(taking);
    let message: M | null;
    try {
      // With `txnBound` the commit fails if the message's lease was lost
      // (docs/decisions/0011-a-message-and-its-transaction.md).
      message = await dequeue({ ...o, owner: o.owner ?? owner, ...joining, txnBound: true });
    } catch (cause) {
      if (signal.aborted || !hadNoEffect(cause)) {
        this.#unconfirmed = { queue, cause };
        this.#context.lost(lostDequeueError(txnId, this.#unconfirmed));
      }
      throw cause;
    } finally {
      this.#dequeues.delete(taking);
    }
    if (!(message instanceof Message)) return message;
    const isInOtherTxn = (message.txnId ?? txnId) !== txnId;
    if (this.#isOver || isInOtherTxn) {
      // Nobody would settle it, or stop extending it. If this fails, its lease expires anyway.
      await message.giveBack({ failed: false }).catch(() => {});
      if (this.#isOver) throw transactionOverError(txnId, "dequeue");
      const detail = `transaction ${txnId} is over: a message of ${queue} cannot join it`;
      throw failure("txn_conflict", detail, { operation: "dequeue" });
    }
    this.#held.push(message);
    message.hasDatabase = this.#context.hasDatabase === true;
    message.beforeAck = () => {
      const advice = "the commit of its transaction acks this message: return, or throw";
      if (this.#context.refusesAcks) throw invalidOption(advice);
      assertFinished(txnId, this.#context.unfinished);
      return admit === undefined ? this.#context.expected() : undefined;
    };
    message.extender = loopExtender(message, this.#client.options.clock, this.#context.lost);
    message.extender.start();
    return message;
  }

  /**
   * Enqueued messages have no lease whose renewal would keep the transaction open, so its deadline
   * is postponed here. Otherwise it would be rolled back while the body still runs.
   */
  #keepOpen(): void {
    if (this.#deadlineKeeper !== undefined) return;
    const { clock } = this.#client.options;
    const { txnId, ttlMs } = this.#context;
    // An enqueue opens the transaction for the server's default time, whatever `ttlMs` is.
    const openMs = Math.min(ttlMs, ttlMsDefault);
    this.#deadlineKeeper = new LeaseKeeper({
      clock,
      hold: heldSince(clock.monotonicMs(), openMs),
      what: `transaction ${txnId}`,
      renew: (limitMs) => this.#postpone(openMs, limitMs, withoutRestartWait.leaseLeftMs),
      lost: this.#context.lost,
      isLost: (error) => error instanceof LockdApiError && error.code === "txn_conflict",
    });
    this.#deadlineKeeper.start();
  }

  /** Moves the deadline of the transaction. @throws txn_conflict when it is decided already */
  async #postpone(openMs: number, limitMs: number, leaseLeftMs: () => number): Promise<Hold> {
    const { lockd, options } = this.#client;
    const { txnId, ttlMs, admit } = this.#context;
    const sentAt = options.clock.monotonicMs();
    const expiresAtUnix = Math.ceil((options.clock.wallMs() + ttlMs) / 1_000);
    const timeoutMs = Math.min(limitMs, options.keepAliveTimeoutMs);
    const call = { ...this.#client.transportOptions({ timeoutMs }), leaseLeftMs };
    const where = { txnLocal: admit === undefined, clusterId: this.#context.clusterId() };
    const request = { txnId, state: "pending", expiresAtUnix, ...where };
    const { state } = await lockd.transactions.decide(request, call).catch((error: unknown) => {
      // Without the right to coordinate, the transaction's leases keep it open on all islands.
      if (admit && error instanceof ForbiddenError) return request;
      throw error;
    });
    if (state === "pending") return heldSince(sentAt, openMs);
    throw failure("txn_conflict", `transaction ${txnId} is already decided: ${state}`);
  }
}

function participantOf(message: Message | EnqueuedInTransaction): ExpectedParticipant {
  return { namespace: message.namespace, key: messageKeyOf(message) };
}

export function transactionOverError(txnId: string, operation: string): SessionClosedError {
  const message = `transaction ${txnId} is over; nothing can join it any more`;
  return new SessionClosedError("session_closed", message, { operation });
}
