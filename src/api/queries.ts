/**
 * Queries find committed documents by content; each namespace has its own search settings. Queries
 * take no leases, write nothing and never wait for a lease holder.
 *
 * As everywhere in `Lockd`, the engine validates requests.
 */

import type { BodyOut } from "./bodies.ts";
import type { LockdCall } from "./call.ts";
import { failure } from "./errors.ts";

export interface QueryRequest {
  readonly namespace?: string | undefined;
  /** The JSON form of a selector; absent, null and `{}` match everything. */
  readonly selector?: unknown;
  /** Rows per page; <= 0 or absent: 100; clamped to 1000. */
  readonly limit?: number | undefined;
  /** The cursor of the previous page; empty or absent: start at the beginning. */
  readonly cursor?: string | undefined;
  /** Reserved; must be a JSON object when given. */
  readonly fields?: unknown;
  /** `auto` (default), `index` or `scan`. */
  readonly engine?: string | undefined;
  /** `wait_for`: first wait until everything committed before the call is searchable. */
  readonly refresh?: string | undefined;
  /** `keys` or `documents`; any other value is rejected. */
  readonly returnMode?: string | undefined;
}

/** Information that is available once a page is complete. */
export interface QueryEnd {
  /** Present when more may follow. */
  readonly cursor: string | undefined;
  /** Sequence number of the index when the page was read; undefined if none was used. */
  readonly indexSeq: number | undefined;
  /** Further information about the query; unknown names are passed through. */
  readonly metadata: Readonly<Record<string, string>>;
}

export interface QueryKeys extends QueryEnd {
  readonly namespace: string;
  /** The matching keys, in ascending order. */
  readonly keys: readonly string[];
}

export interface DocumentRow {
  readonly namespace: string;
  readonly key: string;
  /** The committed version of `doc`. */
  readonly version: number;
  /** The whole document. Read or close it before requesting the next row. */
  readonly doc: BodyOut;
}

/** Rows as they are found, in ascending order of keys. */
export interface QueryDocuments extends AsyncIterable<DocumentRow> {
  readonly namespace: string;
  /** Undefined until the last row has been read. */
  readonly end: QueryEnd | undefined;
  /** Stops the query; idempotent. */
  close(): Promise<void>;
}

export interface IndexFlushRequest {
  readonly namespace?: string | undefined;
  /** `wait` (default, also `sync`) or `async`. */
  readonly mode?: string | undefined;
}

export interface IndexFlushResult {
  readonly namespace: string;
  readonly mode: "wait" | "async";
  readonly flushed: boolean;
  /** True while documents are not in the index yet. */
  readonly pending: boolean;
  /** Sequence number of the index after a flush in `wait` mode. */
  readonly indexSeq: number | undefined;
  /** Id of the background flush in `async` mode. */
  readonly flushId: string | undefined;
}

export type QueryEngine = "index" | "scan";
export type FallbackEngine = "scan" | "none";

/** Whether `A` to `Z` in a key are folded to lower case. */
export type KeyCase = "fold" | "exact";

export interface NamespaceConfig {
  readonly namespace: string;
  /** Absent if the namespace folds its keys. */
  readonly keys?: "exact" | undefined;
  /** How long the record of an empty key outlives its last lease. Absent: for ever. */
  readonly retentionSeconds?: number | undefined;
  readonly preferredEngine: QueryEngine;
  readonly fallbackEngine: FallbackEngine;
  /** Undefined while nothing was stored and the defaults apply. */
  readonly etag: string | undefined;
}

export interface NamespaceConfigRequest {
  readonly namespace?: string | undefined;
}

export interface SetNamespaceConfigRequest extends NamespaceConfigRequest {
  /** The settings to change; blank and absent fields keep their values. */
  readonly query?:
    | {
        readonly preferredEngine?: string | undefined;
        readonly fallbackEngine?: string | undefined;
      }
    | undefined;
  /** `exact`, which cannot be undone. */
  readonly keys?: string | undefined;
  /**
   * How long the record of a key without state and attachments outlives its last lease; 0: for
   * ever. Any other new value needs read and write access to all namespaces.
   */
  readonly retentionSeconds?: number | undefined;
  /** Apply the change only if the stored configuration has this etag. */
  readonly ifMatch?: string | undefined;
}

export interface Queries {
  /**
   * Returns the keys of matching documents.
   * @throws invalid_selector, invalid_cursor, query_engine_unavailable, throttled
   */
  keys(request: QueryRequest, call?: LockdCall): Promise<QueryKeys>;
  /** Streams matching documents. Resolves once the request is validated. @throws as keys */
  documents(request: QueryRequest, call?: LockdCall): Promise<QueryDocuments>;
  /**
   * Brings the index up to date with everything committed so far.
   * @throws invalid_mode, index_unavailable, index_flush_busy
   */
  flushIndex(request: IndexFlushRequest, call?: LockdCall): Promise<IndexFlushResult>;
  /** Returns the settings of a namespace. */
  namespaceConfig(request: NamespaceConfigRequest, call?: LockdCall): Promise<NamespaceConfig>;
  /**
   * Changes the settings of a namespace.
   * @throws invalid_namespace_request, namespace_config_conflict
   */
  setNamespaceConfig(
    request: SetNamespaceConfigRequest,
    call?: LockdCall,
  ): Promise<NamespaceConfig>;
}

/** Parses a query's return mode; the default is `keys`. @throws invalid_return */
export function parseReturnMode(text: string | undefined): "keys" | "documents" {
  const word = text?.trim().toLowerCase() ?? "";
  if (word === "" || word === "keys") return "keys";
  if (word === "documents" || word === "document" || word === "docs") return "documents";
  throw failure("invalid_return", `return "${word.slice(0, 40)}" must be keys or documents`);
}
