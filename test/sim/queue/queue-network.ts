/**
 * Calls of the clients of queues over links that fail. What was executed is recorded at the nodes,
 * where intervals are narrowest.
 */
import { LockdError } from "../../../src/api/errors.ts";
import type { ServedLockd } from "../../../src/api/lockd.ts";
import type { ServedQueues } from "../../../src/api/queues.ts";
import { CallerGone, type LinkDependencies, Links } from "../links.ts";
import type { SimNode } from "../node.ts";
import type { Trace } from "../trace.ts";

export type QueueOutcome =
  | { readonly kind: "ok"; readonly response: unknown }
  | { readonly kind: "failed"; readonly code: string; readonly unknown: boolean }
  | { readonly kind: "broken"; readonly what: string };

export type QueueVerb =
  | "enqueue"
  | "dequeue"
  /** An enqueue in a transaction, and any call that prepares or ends one. */
  | "stage"
  | "decide"
  | "subscribe"
  | "ack"
  | "nack"
  | "extend"
  | "readState"
  | "writeState"
  | "letters"
  | "letter"
  | "redrive"
  | "purge"
  | "configure"
  | "peek"
  | "read"
  | "sweep"
  | "restore"
  | "cancel"
  | "retry"
  | "purgeMessages"
  | "purgeOutcomes"
  | "schedule"
  /** An enqueue with a unique key, which the general checks of enqueues do not fit. */
  | "unique"
  | "key"
  | "modify"
  | "retention"
  | "joint";

export interface QueueCall {
  readonly verb: QueueVerb;
  /** The request's details that the checks need. */
  readonly about: Readonly<Record<string, unknown>>;
  /** For a batch: the details of each message, which is recorded as an operation of its own. */
  readonly parts?: readonly QueueCall["about"][];
  readonly run: (queues: ServedQueues, signal: AbortSignal, lockd: ServedLockd) => Promise<unknown>;
}

/** One execution of a call at a node. */
export interface QueueOperation {
  readonly id: number;
  readonly node: string;
  readonly verb: QueueCall["verb"];
  readonly about: QueueCall["about"];
  readonly invokedAt: number;
  readonly invokedMs: number;
  /** undefined: the call never returned. */
  outcome: QueueOutcome | undefined;
  returnedAt: number;
  returnedMs: number;
}

export interface QueueNetworkDependencies extends LinkDependencies {
  readonly trace: Trace;
}

export function isUncertain(outcome: QueueOutcome | undefined): boolean {
  return outcome === undefined || (outcome.kind === "failed" && outcome.unknown);
}

async function perform(
  lockd: ServedLockd,
  call: QueueCall,
  signal: AbortSignal,
): Promise<QueueOutcome> {
  try {
    return { kind: "ok", response: await call.run(lockd.queues, signal, lockd) };
  } catch (error) {
    if (error instanceof CallerGone) return { kind: "failed", code: "caller_gone", unknown: true };
    if (error instanceof LockdError) {
      return { kind: "failed", code: error.code, unknown: error.outcomeUnknown };
    }
    return { kind: "broken", what: error instanceof Error ? String(error.stack) : String(error) };
  }
}

export class QueueNetwork {
  readonly operations: QueueOperation[] = [];
  readonly links: Links<QueueOutcome>;
  readonly #deps: QueueNetworkDependencies;
  #order = 0;

  constructor(deps: QueueNetworkDependencies) {
    this.#deps = deps;
    this.links = new Links<QueueOutcome>(deps, {
      kind: "failed",
      code: "transport",
      unknown: true,
    });
  }

  /** Calls a node; the client stops listening after `timeoutMs`. Never rejects. */
  call(target: SimNode, call: QueueCall, timeoutMs: number): Promise<QueueOutcome> {
    // A subscriber has found its node already.
    const node = call.verb === "subscribe" ? target : target.route();
    const execute = (signal: AbortSignal) => {
      const { verb, about, parts } = call;
      const begun = (parts ?? [about]).map((one) => this.begin(node.name, { verb, about: one }));
      return {
        outcome: perform(node.lockd, call, signal),
        answered: (outcome: QueueOutcome) => {
          for (const [at, operation] of begun.entries()) {
            const isSplit = parts !== undefined && outcome.kind === "ok";
            const response = isSplit ? (outcome.response as unknown[])[at] : undefined;
            this.end(operation, isSplit ? { kind: "ok", response } : outcome);
          }
        },
      };
    };
    return this.links.call(node, execute, timeoutMs);
  }

  /** Records the start of an operation at a node: a call, or one delivery of a stream. */
  begin(node: string, { verb, about }: Pick<QueueCall, "verb" | "about">): QueueOperation {
    this.#order += 1;
    const operation: QueueOperation = {
      id: this.operations.length,
      node,
      verb,
      about,
      invokedAt: this.#order,
      invokedMs: this.#deps.scheduler.now,
      outcome: undefined,
      returnedAt: Number.POSITIVE_INFINITY,
      returnedMs: Number.POSITIVE_INFINITY,
    };
    this.operations.push(operation);
    this.#note(`op ${operation.id} ${node} begins ${verb} ${JSON.stringify(about)}`);
    return operation;
  }

  end(operation: QueueOperation, outcome: QueueOutcome): void {
    this.#order += 1;
    operation.outcome = outcome;
    operation.returnedAt = this.#order;
    operation.returnedMs = this.#deps.scheduler.now;
    const { id, node } = operation;
    this.#note(`op ${id} ${node} answers ${JSON.stringify(outcome).slice(0, 400)}`);
  }

  #note(text: string): void {
    this.#deps.trace.note(this.#deps.scheduler.now, text);
  }
}
