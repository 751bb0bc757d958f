/** The port of the query index, which `src/features/query/storage` implements. */
import type { CheckedSelector } from "../lql/selector/selector.ts";

export interface RebuildOptions {
  readonly signal?: AbortSignal;
  /** Called periodically with the number of documents indexed so far. */
  readonly onProgress?: (documents: number) => void;
}

/** The status of a namespace's index; `pending` counts documents committed but not indexed. */
export interface IndexStand {
  readonly seq: number;
  readonly updatedAtMs: number | undefined;
  readonly pending: number;
}

/** Keys that may match, and the status of the index when they were read. */
export interface CandidatePage {
  readonly keys: readonly string[];
  /** The record of each key, if the index had to scan and so has read them anyway. */
  readonly records?: ReadonlyMap<string, Uint8Array>;
  readonly more: boolean;
  readonly stand: IndexStand;
}

export interface CandidateQuery {
  readonly namespace: string;
  readonly selector: CheckedSelector;
  readonly after: string | undefined;
  readonly limit: number;
  readonly signal?: AbortSignal | undefined;
}

/** Finds candidate keys. False positives are fine; missing an indexed match is not. */
export interface NamespaceIndex {
  /** True when `candidates` covers every commit, so that a query need not flush first. */
  readonly isAlwaysCurrent?: boolean;

  /** Called before a query's first page, for an index that nothing updates in the background. */
  beginQuery?(): void;

  /**
   * Keys in byte order strictly after `after` that may match; at most `limit`. Each candidate is
   * checked against the committed document by the executor. A page without keys is the last.
   */
  candidates(query: CandidateQuery): Promise<CandidatePage>;

  status(namespace: string): Promise<IndexStand>;

  /** Everything committed on this store before the call is findable when it resolves. */
  flush(namespace: string, signal?: AbortSignal): Promise<{ readonly seq: number }>;

  /**
   * Rebuilds the namespace's index; queries use the old one meanwhile. `rebuilt` is false when
   * another rebuild is already running.
   */
  rebuild(
    namespace: string,
    options: RebuildOptions,
  ): Promise<{ readonly seq: number; readonly rebuilt: boolean }>;

  /** Called after each commit of this process became durable. Must be cheap. */
  noteCommit?(namespace: string): void;

  /**
   * Flushes pending documents if this index flushes by itself, and closes its files; idempotent.
   */
  close?(): Promise<void>;
}
