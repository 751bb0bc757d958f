/**
 * Searches for an order of one key's operations that respects real time and that the model
 * explains: depth first, caching dead ends (Wing and Gong, with Lowe's cache). Indeterminate
 * operations, whose outcome is unknown, may take effect any time after they began, or never.
 */
import type { Operation } from "./history.ts";
import { freshKey, KeyModel, type KeyState, type ModelRules, stateText } from "./model.ts";

/** Steps of one search; beyond it the verdict is "inconclusive", which is counted. */
export const searchStepsMax = 60_000;

export type Verdict =
  | { readonly kind: "linearizable"; readonly steps: number }
  | { readonly kind: "inconclusive"; readonly steps: number }
  | {
      readonly kind: "violation";
      readonly steps: number;
      /** The longest explained prefix ended in one of these states ... */
      readonly state: KeyState;
      /** ... in which none of these could be next. */
      readonly stuck: readonly Operation[];
    };

export interface SortedOperations {
  /** Completed operations, which constrain the order, by the time they began. */
  readonly completed: readonly Operation[];
  /** Operations that may or may not have taken effect, by the time they began. */
  readonly indeterminate: readonly Operation[];
}

class Search {
  readonly #sorted: SortedOperations;
  readonly #model: KeyModel;
  readonly #done: Uint8Array;
  readonly #used: Buffer;
  readonly #dead = new Set<string>();
  #left: number;
  #first = 0;
  steps = 0;
  best: { state: KeyState; stuck: readonly Operation[] };
  #bestLeft: number;

  constructor(sorted: SortedOperations, model: KeyModel) {
    this.#sorted = sorted;
    this.#model = model;
    this.#done = new Uint8Array(sorted.completed.length);
    this.#used = Buffer.alloc(sorted.indeterminate.length);
    this.#left = sorted.completed.length;
    this.#bestLeft = this.#left + 1;
    this.best = { state: freshKey, stuck: [] };
  }

  /** True when everything that is left can be explained from `state`. */
  from(state: KeyState): boolean {
    if (this.#left === 0) return true;
    if (this.steps >= searchStepsMax) return false;
    const searchKey = this.#searchKey(state);
    if (this.#dead.has(searchKey)) return false;
    this.steps += 1;
    const { next, beforeOrder } = this.#candidates();
    if (this.#left < this.#bestLeft) {
      this.#bestLeft = this.#left;
      this.best = { state, stuck: next.map((at) => this.#sorted.completed[at] as Operation) };
    }
    for (const at of next) if (this.#tryCompleted(at, state)) return true;
    const { indeterminate } = this.#sorted;
    for (let at = 0; at < indeterminate.length; at += 1) {
      if ((indeterminate[at] as Operation).invokedAt > beforeOrder) break;
      if (this.#used[at] === 0 && this.#tryIndeterminate(at, state)) return true;
    }
    this.#dead.add(searchKey);
    return false;
  }

  #tryCompleted(at: number, state: KeyState): boolean {
    const operation = this.#sorted.completed[at] as Operation;
    const first = this.#first;
    this.#done[at] = 1;
    this.#left -= 1;
    while (this.#done[this.#first] === 1) this.#first += 1;
    for (const next of this.#model.after(state, operation)) if (this.from(next)) return true;
    this.#first = first;
    this.#done[at] = 0;
    this.#left += 1;
    return false;
  }

  #tryIndeterminate(at: number, state: KeyState): boolean {
    const operation = this.#sorted.indeterminate[at] as Operation;
    const after = this.#model.afterIndeterminate(state, operation);
    if (after.length === 0) return false;
    this.#used[at] = 1;
    for (const next of after) {
      if (this.from(next)) return true;
    }
    this.#used[at] = 0;
    return false;
  }

  /** Operations that may be next: those that began before any other of them returned. */
  #candidates(): { readonly next: readonly number[]; readonly beforeOrder: number } {
    const { completed } = this.#sorted;
    const next: number[] = [];
    let beforeOrder = Number.POSITIVE_INFINITY;
    for (let at = this.#first; at < completed.length; at += 1) {
      const operation = completed[at] as Operation;
      if (operation.invokedAt > beforeOrder) break;
      if (this.#done[at] === 1) continue;
      next.push(at);
      beforeOrder = Math.min(beforeOrder, operation.returnedAt);
    }
    const returnedAt = (at: number): number => (completed[at] as Operation).returnedAt;
    const inTime = next.filter((at) => (completed[at] as Operation).invokedAt < beforeOrder);
    inTime.sort((one, other) => returnedAt(one) - returnedAt(other));
    return { next: inTime, beforeOrder };
  }

  #searchKey(state: KeyState): string {
    let searchKey = `${this.#first}`;
    for (let at = this.#first + 1; at < this.#done.length; at += 1) {
      if (this.#done[at] === 1) searchKey += `.${at}`;
      else if ((this.#sorted.completed[at] as Operation).invokedAt > this.#horizon()) break;
    }
    return `${searchKey}|${this.#used.toString("latin1")}|${stateText(state)}`;
  }

  /** When the first unexplained operation returned; operations begun later cannot be next. */
  #horizon(): number {
    return this.#sorted.completed[this.#first]?.returnedAt ?? 0;
  }
}

/** Judges the history of one key. */
export function checkLinearizable(sorted: SortedOperations, rules: ModelRules): Verdict {
  const search = new Search(sorted, new KeyModel(rules));
  if (search.from(freshKey)) return { kind: "linearizable", steps: search.steps };
  if (search.steps >= searchStepsMax) return { kind: "inconclusive", steps: search.steps };
  return { kind: "violation", steps: search.steps, ...search.best };
}

const informativeRefusals = new Set([
  "lease_required",
  "lease_expired",
  "fencing_mismatch",
  "version_conflict",
  "etag_mismatch",
  "already_exists",
  "waiting",
]);

/** Splits a key's operations into those that the search must explain and the indeterminate ones. */
export function sortOperations(operations: readonly Operation[]): SortedOperations {
  const completed: Operation[] = [];
  const indeterminate: Operation[] = [];
  const acquires = operations.filter(({ call }) => call.verb === "acquire");
  for (const operation of operations) {
    const { outcome } = operation;
    if (outcome?.kind === "ok") completed.push(operation);
    else if (outcome === undefined || (outcome.kind === "failed" && outcome.unknown)) {
      if (KeyModel.canTakeEffect(operation)) indeterminate.push(openEnded(operation));
    } else if (outcome.kind === "failed" && outcome.code === "waiting") {
      sortWaiting(operation, acquires, { completed, indeterminate });
    } else if (wasDrained(operation)) {
      indeterminate.push(openEnded(operation));
    } else if (outcome.kind === "failed" && informativeRefusals.has(outcome.code)) {
      completed.push(operation);
    }
    // Any other refusal promises that nothing happened: it is simply left out.
  }
  return { completed, indeterminate };
}

/**
 * A blocking acquire may have been granted the key just as it gave up (the grant is withdrawn). A
 * non-blocking one saw the key held, unless others were waiting at that node: it cannot overtake.
 */
function sortWaiting(
  operation: Operation,
  acquires: readonly Operation[],
  into: { readonly completed: Operation[]; readonly indeterminate: Operation[] },
): void {
  const { call } = operation;
  if (call.verb !== "acquire") return;
  if (call.blockSeconds >= 0) {
    into.indeterminate.push(openEnded(operation));
    return;
  }
  const isBehindWaiter = acquires.some(
    (other) =>
      other !== operation &&
      other.node === operation.node &&
      other.invokedAt < operation.returnedAt &&
      (mayLinger(other) || other.returnedAt > operation.invokedAt),
  );
  if (!isBehindWaiter) into.completed.push(operation);
}

/** A waiter that a drain sends away may be granted the key just then, like one that gives up. */
function wasDrained({ call, outcome }: Operation): boolean {
  const isDrained = outcome?.kind === "failed" && outcome.code === "shutdown_draining";
  return isDrained && call.verb === "acquire" && call.blockSeconds >= 0;
}

/** A caller that has left stays in the wait queue until the attempt made for it has ended. */
function mayLinger({ call, outcome }: Operation): boolean {
  if (outcome?.kind !== "failed" || call.verb !== "acquire") return false;
  return outcome.unknown || (outcome.code === "waiting" && call.blockSeconds >= 0);
}

/** Marks an operation as open-ended: it may take effect after its caller stopped waiting. */
function openEnded(operation: Operation): Operation {
  const ever = Number.POSITIVE_INFINITY;
  return { ...operation, returnedAt: ever, returnedMs: ever };
}
