/**
 * The records that a process in multi-process mode has read or written last. Others may write at
 * any time, so the cache is used only inside a transaction, after `validate` has asked SQLite
 * whether they did. Preconditions are never checked against it.
 */
import {
  type ApplyResult,
  type BatchStep,
  isCondition,
  type ObjectPage,
  type StoredObject,
  type VersionTag,
  type WriteBatch,
} from "../../ports/store.ts";
import type { ReadRows } from "./journal/overlay.ts";
import type { SqliteRows } from "./sqlite-rows.ts";

/** A full cache is emptied: a miss costs only a few microseconds. */
const cachedBytesMax = 4 * 1024 * 1024;

/** Approximate memory overhead of an entry, in bytes. */
const entryBytes = 512;

/** Larger records would soon displace all others. */
const recordBytesMax = 64 * 1024;

/** Longer pages are those of queries and sweeps, and longer batches fill a backlog of messages. */
const cachedPageMax = 128;

export class CachedRows implements ReadRows {
  readonly rows: SqliteRows;
  /** null stands for a record that is known to be absent. */
  #entries = new Map<string, StoredObject | null>();
  #bytes = 0;
  #dataVersion = -1;
  #commits = -1;

  constructor(rows: SqliteRows) {
    this.rows = rows;
  }

  /** Empties the cache if anything was written past it, by another connection or by this one. */
  validate(): void {
    const dataVersion = this.rows.dataVersion();
    if (dataVersion !== this.#dataVersion || this.rows.commits !== this.#commits) this.#clear();
    this.#dataVersion = dataVersion;
    this.#commits = this.rows.commits;
  }

  get(name: string): StoredObject | undefined {
    const known = this.#entries.get(name);
    return copyOf(known === undefined ? this.#remember(name, this.rows.get(name)) : known);
  }

  /** Leaves the cache as it is: queries read many records, each once. */
  getMany(names: readonly string[]): (StoredObject | undefined)[] {
    const missed = this.rows.getMany(names.filter((name) => !this.#entries.has(name))).values();
    return names.map((name) => (this.#entries.has(name) ? this.get(name) : missed.next().value));
  }

  /** Remembers the records of a short page: a queue's consumers read them next. */
  scan(prefix: string, after: string | undefined, limit: number): ObjectPage {
    const page = this.rows.scan(prefix, after, limit);
    if (limit <= cachedPageMax) for (const one of page.objects) this.#remember(one.name, one);
    return page;
  }

  readonly list: ReadRows["list"] = (...page) => this.rows.list(...page);
  readonly changes: ReadRows["changes"] = (...page) => this.rows.changes(...page);
  readonly lastSeq = (): number => this.rows.lastSeq();

  /** As `SqliteRows.applyBatches`. After a failed commit, the next `validate` empties the cache. */
  applyBatches(batches: readonly WriteBatch[], check: () => void): ApplyResult[] {
    const results = this.rows.applyBatches(batches, () => {
      check();
      this.validate();
    });
    this.#commits += 1;
    for (const [at, result] of results.entries()) {
      if (result.kind !== "applied") continue;
      const batch = batches[at] ?? [];
      if (batch.length > cachedPageMax) for (const { name } of batch) this.#entries.delete(name);
      else
        for (const [index, step] of batch.entries()) this.#rememberStep(step, result.tags[index]);
    }
    return results;
  }

  #rememberStep(step: BatchStep, tag: VersionTag | undefined): void {
    // Most of these name a transaction, which is never asked for again.
    if (isCondition(step)) return;
    this.#remember(step.name, step.kind === "put" && tag ? { bytes: step.bytes, tag } : null);
  }

  #remember(name: string, object: StoredObject | null = null): StoredObject | null {
    if (this.#bytes > cachedBytesMax) this.#clear();
    const size = object?.bytes.length ?? 0;
    if (size > recordBytesMax) this.#entries.delete(name);
    else {
      // Replaced entries stay counted, since their bytes may share a buffer with current ones.
      this.#bytes += entryBytes + size;
      this.#entries.set(name, object);
    }
    return object;
  }

  #clear(): void {
    this.#entries = new Map();
    this.#bytes = 0;
  }
}

/** A message's payload is a view of its record, and the program that gets it may change it. */
function copyOf(object: StoredObject | null): StoredObject | undefined {
  return object === null ? undefined : { bytes: Buffer.from(object.bytes), tag: object.tag };
}
