/**
 * The calls and responses of a run, in order. They are recorded at the nodes, where intervals are
 * narrower than at the clients, so the checks are stricter; a request that the network duplicates
 * is two operations.
 */
import { type Call, describeCall, describeOutcome, type Outcome } from "./calls.ts";
import type { Scheduler } from "./scheduler.ts";

export interface Operation {
  readonly id: number;
  readonly node: string;
  readonly call: Call;
  readonly invokedAt: number;
  readonly invokedMs: number;
  /**
   * undefined: the call never returned (the node died), and may have taken effect at any later
   * time.
   */
  outcome: Outcome | undefined;
  returnedAt: number;
  returnedMs: number;
}

export class History {
  readonly #scheduler: Scheduler;
  readonly operations: Operation[] = [];
  #order = 0;

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  invoke(node: string, call: Call): Operation {
    this.#order += 1;
    const operation: Operation = {
      id: this.operations.length,
      node,
      call,
      invokedAt: this.#order,
      invokedMs: this.#scheduler.now,
      outcome: undefined,
      returnedAt: Number.POSITIVE_INFINITY,
      returnedMs: Number.POSITIVE_INFINITY,
    };
    this.operations.push(operation);
    return operation;
  }

  answer(operation: Operation, outcome: Outcome): void {
    this.#order += 1;
    operation.outcome = outcome;
    operation.returnedAt = this.#order;
    operation.returnedMs = this.#scheduler.now;
  }

  ofKey(key: string): readonly Operation[] {
    return this.operations.filter((operation) => operation.call.key === key);
  }
}

export function describeOperation(operation: Operation): string {
  const { id, node, call, invokedMs, returnedMs, outcome } = operation;
  const until = Number.isFinite(returnedMs) ? returnedMs.toFixed(1) : "...";
  const span = `[${invokedMs.toFixed(1)}, ${until}]`;
  return `op ${id} ${node} ${span} ${describeCall(call)} -> ${describeOutcome(outcome)}`;
}
