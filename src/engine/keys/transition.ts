/** Transitions of a key: pure functions from its record to the next one. */
import type { LockdApiError } from "../../api/errors.ts";
import type { View, Write } from "../records/decision.ts";
import type { KeyRecord, Lease } from "./key-record.ts";

/**
 * What a transition wants done. `KeyRepository` carries it out: it writes `next` with
 * compare-and-swap, and runs the transition again on the fresh record if another writer was faster.
 */
export type KeyDecision<Result> =
  | { readonly kind: "keep"; readonly result: Result }
  | {
      readonly kind: "write";
      readonly next: KeyRecord;
      readonly result: Result;
      /** State objects that nothing points at once `next` is durable. */
      readonly garbage: readonly string[];
    }
  /** Fail with `error`. If `next` is set, it is written first, which clears an expired lease. */
  | {
      readonly kind: "refuse";
      readonly error: LockdApiError;
      readonly next: KeyRecord | undefined;
      readonly garbage: readonly string[];
    };

const noGarbage: readonly string[] = [];

export function keep<Result>(result: Result): KeyDecision<Result> {
  return { kind: "keep", result };
}

export function write<Result>(
  next: KeyRecord,
  result: Result,
  garbage: readonly string[] = noGarbage,
): KeyDecision<Result> {
  return { kind: "write", next, result, garbage };
}

export function refuse(error: LockdApiError, cleaned?: Cleaned): KeyDecision<never> {
  return { kind: "refuse", error, next: cleaned?.record, garbage: cleaned?.garbage ?? noGarbage };
}

/** The next version of a record, and the objects that it no longer references. */
export interface Cleaned {
  readonly record: KeyRecord;
  readonly garbage: readonly string[];
}

/** A pure transition of a record at the time `nowMs`; a new key has an empty record. */
export type Transition<Result> = (record: KeyRecord, nowMs: number) => KeyDecision<Result>;

export type ViewTransition<Result> = (
  record: KeyRecord,
  nowMs: number,
  view: View,
) => KeyDecision<Result>;

/** A write that is about to end a key's lease. */
export interface Freeing {
  readonly ended: Lease;
  readonly freed: KeyRecord;
  readonly view: View;
}

export interface KeyObserver {
  /** The record to write instead of the freed one, if that can grant the key to a waiter. */
  handOver(name: string, freeing: Freeing): KeyRecord | undefined;
  /** The outcome of a write stays unknown. With `isHandOver`, a waiter may have got the key. */
  mayHaveChanged(name: string, isHandOver: boolean): void;
  /** A record changed from `before` to `after`, consecutive versions as this process saw them. */
  changed(name: string, before: KeyRecord | undefined, after: KeyRecord): void;
  /** State objects that nothing points at any more. */
  garbage(objects: readonly string[]): void;
  /** A record was deleted; whatever it pointed at is garbage. */
  erased(name: string, last: KeyRecord | undefined): void;
  /**
   * Finds out the outcome of an expired lease's explicit transaction and applies it. The key is not
   * locked meanwhile, and its record is read again afterwards.
   */
  resolve(name: string, undecided: KeyRecord): Promise<void>;
}

export interface ChangeExtras {
  /**
   * The object that the change makes the record reference, if any. If an earlier attempt may have
   * been applied and the record does not reference the object now, another writer may have deleted
   * it: the change is then not retried, and its outcome stays unknown.
   */
  readonly object?: string | undefined;
  /** Further writes for the same batch as the next record. */
  readonly also?: (view: View, next: KeyRecord) => readonly Write[];
  /**
   * Writes at the end of the same batch, computed from a view that includes its earlier writes.
   * They are left out if the key's lease has ended, or if the batch would become too large.
   */
  readonly finalWrites?: ((batch: View) => readonly Write[]) | undefined;
  /** Only the simulator sets it, to seed a bug. */
  readonly skipsInDoubtCheck?: true | undefined;
}
