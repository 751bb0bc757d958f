/**
 * Messages and their states as transaction participants. A commit acks the messages delivered in
 * the transaction and makes those enqueued in it (`enqueue.ts`) visible.
 */

import { failure } from "../../api/errors.ts";
import type { Namespace } from "../../api/names.ts";
import type { KeyRepository } from "../keys/key-repository.ts";
import { rolledBack } from "../keys/leases/lease-rules.ts";
import { keep as keepKey, write as writeKey } from "../keys/transition.ts";
import { also, type Decision, type View, type Write, writesOf } from "../records/decision.ts";
import { toSeconds } from "../time/seconds.ts";
import {
  describeMessage,
  instantMsMax,
  isCancelled,
  isLeased,
  isPinned,
  type Message,
  type MessageLocator,
  type QueueName,
} from "./message.ts";
import { stateName } from "./message-records.ts";
import type { ParticipantAddress, ParticipantStatus } from "./message-transactions.ts";
import { applyNack } from "./nack.ts";
import type { QueueRecords } from "./queue-records.ts";
import { keep, type MessageDecision, requeued } from "./transitions.ts";

interface ParticipantDependencies {
  readonly keys: KeyRepository;
  readonly records: QueueRecords;
}

/** The outcome of a transaction, as a message needs to know it. */
interface TxnDecision {
  readonly txnId: string;
  readonly state: "commit" | "rollback";
  /** The same however often the outcome is applied. */
  readonly decidedAtMs: number;
  /** The transaction is rolled back before any of its expired deliveries is delivered again. */
  readonly sends?: true;
  readonly decider?: string;
  readonly preparedAtMs?: number;
}

const result = undefined;
const nothingToDo: Decision<undefined> = { kind: "keep", result };

export class MessageParticipants {
  readonly #deps: ParticipantDependencies;

  constructor(deps: ParticipantDependencies) {
    this.#deps = deps;
  }

  readAhead(view: View, participants: readonly ParticipantAddress[], decided?: TxnDecision): void {
    const { records } = this.#deps;
    const messages = participants.flatMap((participant) => {
      const found = parseParticipant(participant);
      return found?.isMessage === true ? found.at : [];
    });
    const seen = records.readAllIn(view, messages);
    if (decided?.state !== "commit") return;
    const needed = seen.flatMap(({ at, current }) =>
      current?.message.staged === undefined ? [] : records.readByEnqueue(at, [current.message]),
    );
    records.readAhead(view, needed);
  }

  applyOutcome(
    view: View,
    participant: ParticipantAddress,
    decided: TxnDecision,
  ): Decision<undefined> {
    const found = parseParticipant(participant);
    if (found === undefined) return nothingToDo;
    const { at, isMessage } = found;
    return isMessage ? this.#message(view, at, decided) : this.#state(view, at, decided);
  }

  /** The write that pins a delivery (see `isPinned`); none for other participants. */
  pinWrites(view: View, participant: ParticipantAddress): readonly Write[] {
    const { records } = this.#deps;
    const found = parseParticipant(participant);
    const seen = found?.isMessage === true ? records.readIn(view, found.at) : undefined;
    if (seen?.current?.message.lease === undefined) return [];
    const next = { ...seen.current.message, notVisibleUntilMs: instantMsMax };
    return writesOf(records.toWrites(view, seen, { kind: "put", next, result }));
  }

  /** A message's status in a transaction, in the terms used for keys. */
  statusOf(
    view: View,
    participant: ParticipantAddress,
    txnId: string,
  ): ParticipantStatus | undefined {
    const found = parseParticipant(participant);
    // The state of a message is a key like any other.
    if (found === undefined || !found.isMessage) return undefined;
    const message = this.#deps.records.readIn(view, found.at).current?.message;
    if (message === undefined) return { now: "gone" };
    const { staged, lease } = message;
    if (staged !== undefined) {
      return { now: staged.txnId === txnId ? "staged" : "other transaction" };
    }
    if (lease === undefined) return { now: "clean" };
    return {
      now: lease.txnId === txnId ? "leased" : "other transaction",
      explicit: lease.explicit,
      owner: lease.owner,
      leaseExpiresAtUnix: isPinned(message) ? undefined : toSeconds(message.notVisibleUntilMs),
      fencingToken: lease.fencingToken,
    };
  }

  #message(view: View, at: MessageLocator, decided: TxnDecision): Decision<undefined> {
    const { records } = this.#deps;
    const seen = records.readIn(view, at);
    const message = seen.current?.message;
    // Idempotent: a message that is gone has been settled.
    if (message === undefined || isCancelled(message)) return nothingToDo;
    const { staged } = message;
    if (staged === undefined) {
      const nack =
        message.lease?.txnId === decided.txnId && records.nacksUnderWay.get(message.lease.id);
      if (nack && decided.state === "rollback") {
        return records.toWrites(view, seen, { ...applyNack(message, nack, view), result });
      }
      const settled = settleByOutcome(decided, at, message, view.nowMs);
      const decision = records.toWrites(view, seen, settled);
      if (settled.kind !== "delete") return decision;
      return also(decision, records.outcomes.finish(view, at, message, "done"));
    }
    if (staged.txnId !== decided.txnId) throw mismatch(at, "another transaction enqueued it");
    return decided.state === "commit"
      ? records.makeVisible(view, at, decided)
      : records.toWrites(view, seen, { kind: "delete", result });
  }

  /** A commit deletes the state along with its message; a rollback keeps the published state. */
  #state(view: View, at: MessageLocator, decided: TxnDecision): Decision<undefined> {
    const { txnId, state, decider } = decided;
    const { records, keys } = this.#deps;
    const name = stateName(at);
    const lease = view.read(keys.ref(name))?.lease;
    if (lease !== undefined && lease.txnId !== txnId) {
      // An error would leave the message pinned for ever.
      if (decider !== undefined) return nothingToDo;
      throw mismatch(at, "its state is held under another transaction");
    }
    if (state === "commit") {
      // A commit by id may name the state of a message that it does not ack.
      const isNeeded = lease?.explicit !== true && records.readIn(view, at).current !== undefined;
      return { kind: "write", writes: isNeeded ? [] : records.stateErasure(view, at), result };
    }
    return keys.decide(view, name, (record, nowMs) => {
      if (record.lease === undefined && record.staged === undefined) return keepKey(result);
      const ended = rolledBack(record, nowMs);
      return writeKey(ended.record, result, ended.garbage);
    });
  }
}

/**
 * Applies a decision to a message delivered in the transaction: a commit is an ack, a rollback
 * makes it visible at once. A commit decided while the lease was valid acks the message however
 * late it is applied, unless the message has been redelivered by then.
 * @throws queue_message_lease_mismatch
 */
export function settleByOutcome(
  { txnId, state, decidedAtMs, sends }: TxnDecision,
  at: MessageLocator,
  message: Message,
  nowMs: number,
): MessageDecision<undefined> {
  const { lease, correlationId } = message;
  const isOurs = lease?.txnId === txnId;
  if (state === "rollback") {
    // Without a lease it is already back in the queue.
    if (lease === undefined) return keep(result);
    const next = { ...requeued(message, nowMs), lastError: { reason: "txn_rollback" } };
    if (isOurs) return { kind: "put", next, result };
  } else {
    // A replay of the commit that enqueued it: any later delivery is legitimate.
    if (!isOurs && message.committedBy === txnId) return keep(result);
    // With `sends`, redelivery checks the transaction first, so an expired lease still counts.
    const isHeld = sends === true || isLeased(message, Math.min(nowMs, decidedAtMs));
    if (isOurs && isHeld) return { kind: "delete", result };
  }
  throw mismatch(at, `it is not held by transaction ${txnId}`, correlationId);
}

function mismatch(at: MessageLocator, detail: string, correlationId?: string): Error {
  const text = `${describeMessage(at)}: mismatch; ${detail}`;
  return failure("queue_message_lease_mismatch", text, correlationId ? { correlationId } : {});
}

const participantKey = /^q\/([^/]+)\/(msg|state)\/([^/]+)$/;

function parseParticipant({ namespace, key }: ParticipantAddress) {
  const [, queue, part, messageId] = participantKey.exec(key) ?? [];
  if (queue === undefined || messageId === undefined) return undefined;
  const at: MessageLocator = {
    namespace: namespace as Namespace,
    queue: queue as QueueName,
    messageId,
  };
  return { at, isMessage: part === "msg" };
}
