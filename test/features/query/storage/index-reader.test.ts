/** Lookups in an index file while another connection writes to it. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import type Database from "better-sqlite3";
import { afterEach, beforeEach, expect, test } from "vitest";
import { checkSelector } from "../../../../src/features/query/lql/selector/check-selector.ts";
import {
  openForReading,
  openForWriting,
} from "../../../../src/features/query/storage/index-database.ts";
import { IndexReader } from "../../../../src/features/query/storage/index-reader.ts";
import { queryPlanOf } from "../../../../src/features/query/storage/query-plan.ts";
import { StoredPaths } from "../../../../src/features/query/storage/stored-paths.ts";
import { termKinds } from "../../../../src/features/query/storage/term.ts";

const identity = "here";
let directory: string;
let writer: Database.Database;
let path_: number;

beforeEach(() => {
  directory = mkdtempSync(path.join(tmpdir(), "lockd-reader-"));
  writer = openForWriting(path.join(directory, "1.db"), identity);
  const paths = new StoredPaths(writer);
  const root = paths.root("default");
  path_ = paths.child(root, ".a");
  writer.exec(`
    INSERT INTO namespaces VALUES(1, 'default', ${root}, 1, 0, 2);
    INSERT INTO docs(id, ns, key, loose) VALUES(1, 1, 'moves', 0), (2, 1, 'stays', 0);
    INSERT INTO meta VALUES('ready', 1);
  `);
  addTerm(termKinds.number, 7, 1);
  addTerm(termKinds.text, "7", 2);
});

afterEach(() => {
  writer.close();
  rmSync(directory, { recursive: true });
});

function addTerm(kind: number, value: number | string, doc: number): void {
  writer.prepare("INSERT INTO terms VALUES(?, ?, ?, ?)").run(path_, kind, value, doc);
}

/** Wraps the database so that a callback runs once, after the first rows were read. */
function interrupted(db: Database.Database, happens: () => void): Database.Database {
  let over = false;
  const statement = (made: Database.Statement): Database.Statement =>
    new Proxy(made, {
      get: (target, name) => {
        const value = Reflect.get(target, name);
        if (typeof value !== "function") return value;
        if (name === "pluck" || name === "raw") return () => statement(value.call(target));
        return (...args: unknown[]) => {
          const result = value.apply(target, args);
          if (name === "all" && !over) {
            over = true;
            happens();
          }
          return result;
        };
      },
    });
  return new Proxy(db, {
    get: (target, name) => {
      if (name === "prepare") return (sql: string) => statement(target.prepare(sql));
      const value = Reflect.get(target, name);
      return typeof value === "function" ? value.bind(target) : value;
    },
  });
}

async function find(happens: (db: Database.Database) => void) {
  const db = openForReading(path.join(directory, "1.db"), identity);
  const reader = new IndexReader(interrupted(db, () => happens(db)));
  const plan = queryPlanOf(checkSelector({ eq: { field: "/a", value: "7" } }), 0);
  const lookup = { namespace: "default", plan, after: undefined, limit: 10 };
  const first = await reader.find(lookup);
  const second = await reader.find(lookup);
  reader.close();
  return [first, second];
}

test("a document that moves between two lookups of one query is found", async () => {
  // 7 becomes "7" after the lookup of texts and before the lookup of numbers.
  const found = await find(() => {
    writer.transaction(() => {
      writer.exec("DELETE FROM terms WHERE doc = 1; UPDATE namespaces SET seq = 2");
      addTerm(termKinds.text, "7", 1);
    })();
  });
  expect(found).toMatchObject([
    { keys: ["moves", "stays"], more: false, publication: { seq: 1 } },
    { keys: ["moves", "stays"], more: false, publication: { seq: 2 } },
  ]);
});

test("a document that becomes unindexable during a query is found", async () => {
  const found = await find(() => {
    writer.exec("UPDATE docs SET loose = 1 WHERE id = 1; DELETE FROM terms WHERE doc = 1");
  });
  expect(found).toMatchObject([{ keys: ["moves", "stays"] }, { keys: ["moves", "stays"] }]);
});

test("an I/O error during a lookup is reported unchanged", async () => {
  const unreadable = Object.assign(new Error("disk I/O error"), { code: "SQLITE_IOERR_READ" });
  const finding = find((db) => {
    // SQLite rolls back by itself after such an error.
    db.exec("ROLLBACK");
    throw unreadable;
  });
  await expect(finding).rejects.toBe(unreadable);
});

test("a document that several lookups of one query find is named once", async () => {
  addTerm(termKinds.text, "7", 1);
  expect(await find(() => {})).toMatchObject([
    { keys: ["moves", "stays"] },
    { keys: ["moves", "stays"] },
  ]);
});

test("an index of the first format is not read: it lacks times as databases write them", () => {
  const open = () => openForReading(path.join(directory, "1.db"), identity).close();
  open();
  writer.exec("UPDATE meta SET value = 1 WHERE key = 'format'");
  expect(open).toThrow(/has format 1/);
});
