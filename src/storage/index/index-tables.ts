/** Writes records into the tables of an index database, be it a file or in memory. */
import type Database from "better-sqlite3";
import { keyOfRecordName, namespaceOfRecord } from "../../engine/keys/key-record.ts";
import { publishedState } from "../../engine/keys/record-codec.ts";
import type { NamedObject } from "../../engine/ports/store.ts";
import { unlessDamaged } from "../../engine/store-failure.ts";
import { DocumentRows } from "./document-rows.ts";
import { beyondLimits, type OpenState, stateTerms } from "./document-terms.ts";
import { metaOf, setMeta } from "./index-database.ts";
import type { StoredPaths } from "./stored-paths.ts";

/** An index is rebuilt when its orphaned trigram entries exceed this minimum plus ratio * docs. */
const deadTextsMin = 50_000;
const deadTextsRatio = 2;

export interface IndexTables {
  readonly db: Database.Database;
  readonly paths: StoredPaths;
}

interface WriteOptions {
  /** Reindexes every document, even if it appears unchanged. */
  readonly force: boolean;
  readonly openState: OpenState;
}

/** A namespace, and what the records change in it. */
interface ChangedNamespace {
  readonly id: number;
  readonly root: number;
  added: number;
  isChanged: boolean;
}

/** Runs `write` in a transaction, which stays open while `write` waits. */
export async function inTransaction<T>(
  { db, paths }: IndexTables,
  write: () => Promise<T>,
): Promise<T> {
  db.exec("BEGIN IMMEDIATE");
  try {
    const result = await write();
    db.exec("COMMIT");
    return result;
  } catch (error) {
    if (db.inTransaction) db.exec("ROLLBACK");
    paths.forget();
    throw error;
  }
}

/**
 * Replaces the terms of the records' documents, each in one synchronous step. To be called in a
 * transaction. Returns the namespaces in which a document changed.
 */
export async function writeRecords(
  { db, paths }: IndexTables,
  records: Iterable<NamedObject> | AsyncIterable<NamedObject>,
  { force, openState }: WriteOptions,
): Promise<string[]> {
  const rows = new DocumentRows(db, textsOf(db));
  const namespaces = new Map<string, ChangedNamespace>();
  for await (const { name, bytes } of records) {
    const namespace = namespaceOfRecord(name);
    const into = namespaces.get(namespace) ?? openNamespace(db, paths, namespace);
    namespaces.set(namespace, into);
    const key = keyOfRecordName(name);
    const row = rows.find(into.id, key);
    const read = unlessDamaged(() => publishedState(name, bytes));
    const state = "value" in read ? read.value?.state : undefined;
    // A damaged record must not keep others out of the index; reading its key reports it.
    const stamp = "value" in read ? state?.etag : "damaged";
    if (row?.stamp === stamp && !force) continue;
    into.isChanged = true;
    if (stamp === undefined) {
      if (row === undefined) continue;
      rows.remove(row);
      into.added -= 1;
      continue;
    }
    const where = { root: into.root, paths };
    const terms = state ? await stateTerms(state, openState, where) : beyondLimits;
    rows.write({ ns: into.id, key, stamp }, row, terms);
    if (row === undefined) into.added += 1;
  }
  const count = db.prepare("UPDATE namespaces SET docs = docs + ? WHERE id = ?");
  for (const { id, added } of namespaces.values()) if (added !== 0) count.run(added, id);
  setMeta(db, "texts", rows.texts);
  return [...namespaces].flatMap(([name, { isChanged }]) => (isChanged ? name : []));
}

/** True when the databases of an index hold enough orphaned entries to be replaced. */
export function isWasteful(databases: readonly Database.Database[]): boolean {
  let excess = 0;
  for (const db of databases) {
    const docs = db.prepare("SELECT total(docs) FROM namespaces").pluck().get() as number;
    excess += textsOf(db) - (1 + deadTextsRatio) * docs;
  }
  return excess > deadTextsMin;
}

function textsOf(db: Database.Database): number {
  return Number(metaOf(db, "texts") ?? 0);
}

function openNamespace(db: Database.Database, paths: StoredPaths, name: string): ChangedNamespace {
  const find = db.prepare("SELECT id, root FROM namespaces WHERE name = ?");
  const found = find.get(name) as { readonly id: number; readonly root: number } | undefined;
  if (found !== undefined) return { ...found, added: 0, isChanged: false };
  const root = paths.root(name);
  const insert = db.prepare(
    "INSERT INTO namespaces(name, root, seq, updated_ms, docs) VALUES(?, ?, 0, 0, 0)",
  );
  return { id: Number(insert.run(name, root).lastInsertRowid), root, added: 0, isChanged: false };
}
