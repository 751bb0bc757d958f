/**
 * The interface between the query index and the place where its terms are stored: a SQLite file
 * (`sqlite-term-store.ts`), or memory for an encrypted store (`encrypted-term-store.ts`).
 */
import type { NamedObject } from "../../../ports/store.ts";
import type { CandidateQuery, IndexStand } from "../engine/candidates.ts";
import type { QueryPlan } from "./query-plan.ts";

/** Holds the terms of an index and its cursor in the store's change feed. */
export interface TermStore {
  /** Undefined when nothing has been indexed yet. */
  cursor(): Promise<string | undefined>;
  /**
   * Atomically replaces the terms of the batch's documents and advances the cursor. An unreadable
   * document becomes a candidate for every query.
   */
  apply(batch: RecordBatch): Promise<BatchOutcome>;
  /** Candidate keys after `after`, in byte order: a superset of the keys that match. */
  find(lookup: KeyLookup): Promise<LookupResult>;
  status(namespace: string): Promise<Publication>;
  /** Discards the index; used when it was built from another store. */
  renew(): Promise<void>;
  /** Claims the rebuild of a namespace until `untilMs`; false if it is already claimed. */
  claimRebuild(namespace: string, nowMs: number, untilMs: number): Promise<boolean>;
  endRebuild(namespace: string): Promise<void>;
  close(): Promise<void>;
}

/** A page of records, and the range of the store's change feed that it covers. */
export interface RecordBatch {
  readonly records: readonly NamedObject[];
  /** The cursor the records were read at; undefined: from the beginning. */
  readonly since: string | undefined;
  /** The cursor after the records; equals `since` when they do not come from the change feed. */
  readonly cursor: string;
  /** Wall time, reported as the time of the last publication. */
  readonly nowMs: number;
  /** True when the change feed had nothing after these records. */
  readonly complete: boolean;
  /** Reindexes every document, even if it appears unchanged. */
  readonly force: boolean;
}

/** `overtaken`: the index is no longer at `since`; reread its cursor and continue from there. */
export type BatchOutcome = "applied" | "overtaken";

export interface KeyLookup extends Omit<CandidateQuery, "selector"> {
  readonly plan: QueryPlan;
}

/** Keys in byte order; `incomplete` when the index has not seen all records yet. */
export type LookupResult = (
  | { readonly kind: "keys"; readonly keys: readonly string[]; readonly more: boolean }
  | { readonly kind: "incomplete" }
) & {
  /** The publication that was searched, never a later one. */
  readonly publication: Publication;
};

/** How many times a namespace has been published, and when it last was. */
export type Publication = Omit<IndexStand, "pending">;

export const unpublished: Publication = { seq: 0, updatedAtMs: undefined };
