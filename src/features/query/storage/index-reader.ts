/** Finds candidates in an index database. Does not need a thread: a lookup takes microseconds. */

import type Database from "better-sqlite3";
import { byBytes } from "../../../platform/bytes/buffers.ts";
import { nextTurn } from "../../../platform/real-timers.ts";
import { closeDatabase, hasLocks } from "../../../storage/disk/watched-database.ts";
import {
  metaOf,
  openForReading,
  prepareOnce,
  storeFileIdentity,
  UnusableIndexError,
} from "./index-database.ts";
import { indexFile, indexNumbers } from "./index-files.ts";
import { PlanLookup } from "./plan-lookup.ts";
import { StoredPaths } from "./stored-paths.ts";
import type { KeyLookup, LookupResult, Publication } from "./term-store.ts";

/**
 * Bounds on the candidates collected for one page. Within them the limit is the break-even point
 * (the square root in `#collect`): with more candidates, it is faster to read documents in key
 * order until the page is full.
 */
const collectedMin = 1_000;
const collectedMax = 30_000;

/** Cost of reading and matching one document, relative to collecting one candidate. */
const checkCost = 8;

/** Ids resolved to keys before yielding to the event loop. */
const keySliceMax = 4_000;

interface NamespaceRow {
  readonly id: number;
  readonly root: number;
  readonly seq: number;
  readonly updated_ms: number;
  readonly docs: number;
  /** 1 if some documents are not indexed and so are candidates for every query. */
  readonly loose: number;
}

type CollectedCandidates =
  /** Keys after `after` in byte order: a full page plus one, if there are that many. */
  | { readonly keys: readonly string[] }
  /** Unordered document ids that still have to be resolved to keys. */
  | { readonly ids: readonly number[] };

export class IndexReader {
  readonly #db: Database.Database;
  readonly #statements: ReturnType<typeof prepare>;
  readonly #lookup: PlanLookup;

  /** `paths` must be the writer's if it uses the same connection: a rollback frees path ids. */
  constructor(db: Database.Database, paths = new StoredPaths(db)) {
    this.#db = db;
    this.#statements = prepare(db);
    this.#lookup = new PlanLookup(db, paths);
  }

  /** Opens the newest complete index file; undefined when there is none. */
  static newest(directory: string): { readonly file: string; reader: IndexReader } | undefined {
    for (const number of indexNumbers(directory)) {
      const file = indexFile(directory, number);
      try {
        return {
          file,
          reader: new IndexReader(openForReading(file, storeFileIdentity(directory))),
        };
      } catch (error) {
        if (!(error instanceof UnusableIndexError)) throw error;
      }
    }
    return undefined;
  }

  async find(lookup: KeyLookup): Promise<Extract<LookupResult, { kind: "keys" }>> {
    const { namespace, after = "", limit, signal } = lookup;
    const { row, found } = this.#inReadTransaction(() => {
      const row = this.#namespace(namespace);
      return { row, found: row === undefined ? { keys: [] } : this.#collect(row, lookup, after) };
    });
    const keys = "keys" in found ? found.keys : await this.#keysOf(found.ids, after, limit, signal);
    const publication = publicationOf(row);
    return { kind: "keys", keys: keys.slice(0, limit), more: keys.length > limit, publication };
  }

  #collect(row: NamespaceRow, { plan, limit }: KeyLookup, after: string): CollectedCandidates {
    const few = row.loose === 1 ? undefined : this.#lookup.fewKeys(plan, row);
    if (few !== undefined) return { keys: few.filter((key) => byBytes(key, after) > 0) };
    const breakEven = Math.round(Math.sqrt(checkCost * limit * row.docs));
    const documentsMax = Math.min(Math.max(breakEven, collectedMin), collectedMax);
    const found = this.#lookup.documents(plan, {
      ns: row.id,
      root: row.root,
      documentsMax,
      lookups: 0,
    });
    const loose = row.loose === 0 ? [] : this.#statements.loose.all(row.id, documentsMax + 1);
    if (found === undefined || loose.length > documentsMax) {
      return { keys: this.#statements.walk.all(row.id, after, limit + 1) };
    }
    return { ids: loose.length === 0 ? [...found] : [...new Set([...found, ...loose])] };
  }

  /**
   * Runs statements in one read transaction. Otherwise an update between two of them could move a
   * document from the second one's result to the first one's, and both would miss it.
   */
  #inReadTransaction<T>(read: () => T): T {
    // A writer on the same connection has paused between two documents.
    if (this.#db.inTransaction) return read();
    const { begin, end } = this.#statements;
    begin.run();
    try {
      return read();
    } finally {
      // An I/O error may have ended the transaction; a failing COMMIT would mask that error.
      if (this.#db.inTransaction) end.run();
    }
  }

  /** How far the index has followed the store's changes. */
  cursor(): string {
    return String(metaOf(this.#db, "cursor"));
  }

  status(namespace: string): Publication {
    return publicationOf(this.#namespace(namespace));
  }

  /** False once the reader is closed, or must be: what it has read since may be wrong. */
  hasLocks(): boolean {
    return hasLocks(this.#db);
  }

  close(): void {
    closeDatabase(this.#db);
  }

  #namespace(name: string): NamespaceRow | undefined {
    return this.#statements.namespace.get(name) as NamespaceRow | undefined;
  }

  /** The first `limit + 1` keys after `after` among the given documents. */
  async #keysOf(
    ids: readonly number[],
    after: string,
    limit: number,
    signal: AbortSignal | undefined,
  ): Promise<readonly string[]> {
    let keys: string[] = [];
    for (let at = 0; at < ids.length; at += keySliceMax) {
      if (at > 0) await new Promise<void>((resolve) => nextTurn(resolve));
      signal?.throwIfAborted();
      const slice = JSON.stringify(ids.slice(at, at + keySliceMax));
      const some = this.#statements.keys.all(slice, after, limit + 1);
      keys = at === 0 ? some : [...keys, ...some].sort(byBytes).slice(0, limit + 1);
    }
    return keys;
  }
}

function publicationOf(row: NamespaceRow | undefined): Publication {
  return { seq: row?.seq ?? 0, updatedAtMs: row?.updated_ms };
}

function prepare(db: Database.Database) {
  const column = <Value>(sql: string) => prepareOnce<Value>(db, sql).pluck();
  return {
    begin: db.prepare("BEGIN"),
    end: db.prepare("COMMIT"),
    namespace: db.prepare(
      "SELECT id, root, seq, updated_ms, docs, " +
        "EXISTS(SELECT 1 FROM docs WHERE ns = namespaces.id AND loose = 1) AS loose " +
        "FROM namespaces WHERE name = ?",
    ),
    loose: column<number>("SELECT id FROM docs WHERE ns = ? AND loose = 1 LIMIT ?"),
    walk: column<string>("SELECT key FROM docs WHERE ns = ? AND key > ? ORDER BY key LIMIT ?"),
    keys: column<string>(
      "SELECT key FROM docs WHERE id IN (SELECT value FROM json_each(?)) AND key > ? " +
        "ORDER BY key LIMIT ?",
    ),
  };
}
