/** The operations of a run, indexed by message and payload. */
import type { CancelResult } from "../../../src/api/queues.ts";
import type { SeenDelivery } from "./delivery.ts";
import { isUncertain, type QueueOperation } from "./queue-network.ts";

export interface Enqueued {
  readonly messageId: string;
  readonly duplicate: boolean;
}

export interface Handed extends SeenDelivery {
  readonly operation: QueueOperation;
}

export function textOf(operation: QueueOperation, name: string): string | undefined {
  const value = operation.about[name];
  return typeof value === "string" ? value : undefined;
}

export function numberOf(operation: QueueOperation, name: string): number | undefined {
  const value = operation.about[name];
  return typeof value === "number" ? value : undefined;
}

export function add<Key, Value>(map: Map<Key, Value[]>, key: Key, value: Value): void {
  const known = map.get(key);
  if (known === undefined) map.set(key, [value]);
  else known.push(value);
}

/** The messages that a cancel names, in its request or its response. */
export function cancelledIds({ about, outcome }: QueueOperation): readonly string[] {
  const result = outcome?.kind === "ok" ? (outcome.response as CancelResult) : undefined;
  const ids = [about.messageId, result?.messageId, result?.successorId];
  return ids.filter((id) => typeof id === "string");
}

const settling = new Set(["ack", "nack", "extend"]);
const changing = new Set(["redrive", "purge"]);

export class QueueHistory {
  readonly operations: readonly QueueOperation[];
  /** By message id: acknowledged enqueues, deliveries, and calls that tried to settle it. */
  readonly enqueues = new Map<string, QueueOperation[]>();
  readonly handed = new Map<string, Handed[]>();
  readonly settles = new Map<string, QueueOperation[]>();
  /** By payload: every call that enqueued or staged it, whether or not it returned. */
  readonly enqueueCalls = new Map<string, QueueOperation[]>();
  /** Redrives and purges. */
  readonly changes: QueueOperation[] = [];

  constructor(operations: readonly QueueOperation[]) {
    this.operations = operations;
    for (const operation of operations) this.#sort(operation);
  }

  #sort(operation: QueueOperation): void {
    const { verb, outcome } = operation;
    if (verb === "enqueue" || verb === "stage") {
      add(this.enqueueCalls, textOf(operation, "payload") ?? "", operation);
      if (outcome?.kind !== "ok" || verb === "stage") return;
      add(this.enqueues, (outcome.response as Enqueued).messageId, operation);
    }
    if (verb === "dequeue" && outcome?.kind === "ok") {
      for (const delivery of outcome.response as readonly SeenDelivery[]) {
        add(this.handed, delivery.messageId, { ...delivery, operation });
      }
    }
    const messageId = textOf(operation, "messageId");
    if (settling.has(verb) && messageId !== undefined) add(this.settles, messageId, operation);
    if (changing.has(verb)) this.changes.push(operation);
  }

  /** The enqueue that created the message, if its response said so. */
  made(messageId: string): QueueOperation | undefined {
    return this.enqueues
      .get(messageId)
      ?.find(({ outcome }) => outcome?.kind === "ok" && !(outcome.response as Enqueued).duplicate);
  }

  maybeAcked(messageId: string, before: number): boolean {
    const settles = this.settles.get(messageId) ?? [];
    return settles.some(
      ({ verb, outcome, invokedAt }) =>
        verb === "ack" && invokedAt < before && (outcome?.kind === "ok" || isUncertain(outcome)),
    );
  }

  /** When a node was first asked to commit the transaction; infinity if never. */
  commitAskedMs(txnId: string | undefined): number {
    const asked = this.operations.find(
      ({ verb, about }) => verb === "decide" && about.txnId === txnId && about.state === "commit",
    );
    return asked?.invokedMs ?? Number.POSITIVE_INFINITY;
  }

  /** Cancels of this message, and purges of its queue. */
  removalsOf(queue: string | undefined, messageId: string): readonly QueueOperation[] {
    return this.operations.filter((operation) => {
      const { verb, about, outcome } = operation;
      if (verb !== "cancel") return verb === "purgeMessages" && about.queue === queue;
      if (about.unique === undefined || outcome?.kind === "ok") {
        return cancelledIds(operation).includes(messageId);
      }
      // Without a response, any message with a unique key. Their enqueues have another verb.
      return !this.enqueues.has(messageId);
    });
  }

  /** Whether a retry of this message, or `all` for one of its queue, may have run in this time. */
  mayBeRetried(choice: Readonly<Record<string, unknown>>, fromMs: number, toMs: number): boolean {
    return this.operations.some(
      ({ verb, about, invokedMs, returnedMs, outcome }) =>
        verb === "retry" &&
        Object.entries(choice).every(([name, value]) => about[name] === value) &&
        invokedMs <= toMs &&
        (returnedMs >= fromMs || isUncertain(outcome)),
    );
  }

  /** Redrives or purges that may have affected this dead letter, singly or with `all`. */
  changesOf(verb: "redrive" | "purge", letter: { readonly queue: string; readonly id: string }) {
    return this.changes.filter((operation) => {
      const letterId = textOf(operation, "letterId");
      if (operation.verb !== verb || textOf(operation, "queue") !== letter.queue) return false;
      return letterId === undefined || letterId === letter.id;
    });
  }
}
