/** The library's public types for queries. */
import type { FallbackEngine, QueryEngine } from "../../../api/queries.ts";
import type { Call, OnceBody } from "../../../client/calls/call-types.ts";
import type { Selector } from "../lql/selector/selector.ts";

/** Which states to find, and how many. */
export interface QueryRequest {
  /** A selector as text: `/status=open,/n>=10`; not together with `selector`. */
  lql?: string | undefined;
  /** A selector as JSON; with neither, everything matches. */
  selector?: Selector | undefined;
  namespace?: string | undefined;
  /** Rows per page, at most 1000. Default: 100. */
  limit?: number | undefined;
  /** The cursor of the previous page. */
  cursor?: string | undefined;
  engine?: "auto" | QueryEngine | undefined;
  /** Wait until the index includes everything that was committed before this call. */
  refresh?: "wait_for" | undefined;
  /** Reserved. */
  fields?: Record<string, unknown> | undefined;
}

/** What every page of a query reports. */
export interface QueryInfo {
  readonly namespace: string;
  /** Present when more may follow. */
  readonly cursor?: string | undefined;
  readonly indexSeq?: number | undefined;
  readonly metadata: Readonly<Record<string, string>>;
}

/** One page of matching keys. */
export interface KeysResult extends QueryInfo, Iterable<string> {
  readonly keys: readonly string[];
  /** Calls `visit` for one key after the other. */
  forEach(visit: (key: string) => void | Promise<void>): Promise<void>;
}

/** A matching key with its state. */
export interface QueryRow {
  readonly namespace: string;
  readonly key: string;
  readonly version?: number | undefined;
  /** Readable once, until the next row is asked for. */
  readonly doc: OnceBody;
}

/**
 * Rows as they arrive, in constant memory. `cursor`, `indexSeq` and `metadata` are there once the
 * iteration has ended; leaving it early cancels the request.
 */
export interface DocumentRows extends QueryInfo, AsyncIterable<QueryRow>, AsyncDisposable {
  /** Reads all rows and returns their keys. */
  keys(): Promise<string[]>;
  /** Calls `visit` for one row after the other. */
  forEach(visit: (row: QueryRow) => void | Promise<void>): Promise<void>;
  close(): Promise<void>;
}

/** Whether the index has caught up with all commits. */
export interface IndexFlushResult {
  readonly namespace: string;
  readonly mode: "wait" | "async";
  readonly flushed: boolean;
  readonly pending: boolean;
  readonly indexSeq?: number;
  /** Identifies a flush that runs in the background. */
  readonly flushId?: string;
}

/** How a namespace treats its keys, and whether it is queried by index or by scan. */
export interface NamespaceConfig {
  /** Upper and lower case differ in the keys. It cannot be undone; absent, keys are folded. */
  readonly keys?: "exact" | undefined;
  /**
   * How long the record of a key without state and attachments outlives its last lease. Absent or
   * "none": for ever. A new time needs `ALL=rw`.
   */
  readonly retentionMs?: number | "none" | undefined;
  preferredEngine: QueryEngine;
  fallbackEngine: FallbackEngine;
}

/** The current configuration; without an etag, none is stored and the defaults apply. */
export interface NamespaceConfigState {
  readonly config: NamespaceConfig;
  readonly etag?: string;
}

/** The client's methods that query states and configure how a namespace is searched. */
export interface QueryMethods {
  query(request: QueryRequest & { return: "documents" }, options?: Call): Promise<DocumentRows>;
  /** @throws LqlSyntaxError without a request when the text does not parse */
  query(
    request?: QueryRequest & { return?: "keys" | undefined },
    options?: Call,
  ): Promise<KeysResult>;
  /** All keys, page after page. */
  queryAll(
    request: QueryRequest & { pageSize?: number | undefined },
    options?: Call,
  ): AsyncIterable<string>;
  flushIndex(
    namespace?: string,
    options?: Call<{ mode?: "async" | "wait" | undefined }>,
  ): Promise<IndexFlushResult>;
  getNamespaceConfig(namespace?: string, options?: Call): Promise<NamespaceConfigState>;
  /** @throws ConflictError when `ifMatch` is not the current etag */
  updateNamespaceConfig(
    config: Partial<NamespaceConfig>,
    options?: Call<{ namespace?: string | undefined; ifMatch?: string | undefined }>,
  ): Promise<NamespaceConfigState>;
}
