/** Stores the index rows of a document, writing only the rows that changed. */

import type Database from "better-sqlite3";
import { hash } from "../../platform/bytes/checksums.ts";
import type { DocumentTerms } from "./document-terms.ts";
import { plannedOnce } from "./index-database.ts";
import { isSearchable, searchableParts, type Term } from "./term.ts";

interface DocumentRow {
  readonly id: number;
  readonly stamp: string;
  readonly terms: string;
  readonly short: number;
  readonly short_digest: string;
  readonly long: number;
  readonly long_digest: string;
}

/** An entry of the trigram index (0: none), and the digest of what it holds. */
interface TextEntry {
  readonly id: number;
  readonly digest: string;
}

const noText: TextEntry = { id: 0, digest: "" };

export class DocumentRows {
  readonly #statements: ReturnType<typeof prepare>;
  /** Count of trigram entries ever created, which is also the last id assigned. */
  texts: number;

  constructor(db: Database.Database, texts: number) {
    this.#statements = prepare(db);
    this.texts = texts;
  }

  find(ns: number, key: string): DocumentRow | undefined {
    return this.#statements.find.get(ns, key) as DocumentRow | undefined;
  }

  remove({ id, terms, short, long }: DocumentRow): void {
    this.#replaceTerms(id, terms, []);
    for (const text of [short, long]) if (text !== 0) this.#statements.deleteText.run(text);
    this.#statements.deleteState.run(id);
    this.#statements.deleteDoc.run(id);
  }

  write(
    place: { readonly ns: number; readonly key: string; readonly stamp: string },
    row: DocumentRow | undefined,
    { terms, parts }: DocumentTerms,
  ): void {
    const { ns, key, stamp } = place;
    const statements = this.#statements;
    const termsText = JSON.stringify(terms);
    const loose = parts === undefined ? 1 : 0;
    const id = row?.id ?? Number(statements.insertDoc.run(ns, key, loose).lastInsertRowid);
    if (row !== undefined) statements.loosen.run(loose, id, loose);
    if (row?.terms !== termsText) this.#replaceTerms(id, row?.terms ?? "[]", terms);
    const oldShort = row === undefined ? noText : { id: row.short, digest: row.short_digest };
    const oldLong = row === undefined ? noText : { id: row.long, digest: row.long_digest };
    const short = this.#replaceText(oldShort, { ns, id, parts: parts?.short ?? "" });
    const long = this.#replaceText(oldLong, { ns, id, parts: parts?.long ?? "" });
    statements.putState.run(id, stamp, termsText, short.id, short.digest, long.id, long.digest);
  }

  #replaceTerms(doc: number, before: string, after: readonly Term[]): void {
    const { gone, fresh } = termChanges(JSON.parse(before) as Term[], after);
    const { insertTerm, deleteTerm } = this.#statements;
    for (const [path, kind, value] of gone) deleteTerm.run(path, kind, value, doc);
    for (const [path, kind, value] of fresh) insertTerm.run(path, kind, value, doc);
  }

  #replaceText(
    before: TextEntry,
    next: { readonly ns: number; readonly id: number; readonly parts: string },
  ): TextEntry {
    const digest = isSearchable(next.parts) ? hash("sha256", next.parts, "base64") : "";
    if (before.digest === digest) return before;
    if (before.id !== 0) this.#statements.deleteText.run(before.id);
    if (digest === "") return noText;
    this.texts += 1;
    this.#statements.insertGrams.run(this.texts, searchableParts(next.parts));
    this.#statements.insertText.run(this.texts, next.ns, next.id);
    return { id: this.texts, digest };
  }
}

interface TermChanges {
  /** Delete these first: a term may be in both lists. */
  readonly gone: readonly Term[];
  readonly fresh: readonly Term[];
}

/** A document usually keeps its shape, and then its terms can be compared by position. */
function termChanges(before: readonly Term[], after: readonly Term[]): TermChanges {
  if (before.length === 0) return { gone: [], fresh: after };
  if (after.length === 0) return { gone: before, fresh: [] };
  const isSameShape =
    before.length === after.length &&
    before.every(([path, kind], at) => after[at]?.[0] === path && after[at][1] === kind);
  if (isSameShape) {
    const isChanged = (_: Term, at: number): boolean => before[at]?.[2] !== after[at]?.[2];
    return { gone: before.filter(isChanged), fresh: after.filter(isChanged) };
  }
  const gone = new Map(before.map((term) => [term.join(" "), term]));
  const fresh = after.filter((term) => !gone.delete(term.join(" ")));
  return { gone: [...gone.values()], fresh };
}

function prepare(db: Database.Database) {
  return {
    find: plannedOnce(
      db,
      "SELECT docs.id, stamp, terms, short, short_digest, long, long_digest FROM docs " +
        "JOIN doc_state ON doc = docs.id WHERE ns = ? AND key = ?",
    ),
    insertDoc: db.prepare("INSERT INTO docs(ns, key, loose) VALUES(?, ?, ?)"),
    loosen: db.prepare("UPDATE docs SET loose = ? WHERE id = ? AND loose <> ?"),
    deleteDoc: db.prepare("DELETE FROM docs WHERE id = ?"),
    putState: db.prepare("INSERT OR REPLACE INTO doc_state VALUES(?, ?, ?, ?, ?, ?, ?)"),
    deleteState: db.prepare("DELETE FROM doc_state WHERE doc = ?"),
    insertTerm: db.prepare(
      "INSERT OR IGNORE INTO terms(path, kind, value, doc) VALUES(?, ?, ?, ?)",
    ),
    deleteTerm: db.prepare(
      "DELETE FROM terms WHERE path = ? AND kind = ? AND value = ? AND doc = ?",
    ),
    insertText: db.prepare("INSERT INTO texts(id, ns, doc) VALUES(?, ?, ?)"),
    deleteText: db.prepare("DELETE FROM texts WHERE id = ?"),
    insertGrams: db.prepare("INSERT INTO grams(rowid, parts) VALUES(?, ?)"),
  };
}
