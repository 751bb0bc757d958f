import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import Database from "better-sqlite3";
import { expect, onTestFinished, test } from "vitest";
import { prepareForWriting, prepareStatements } from "../../../src/storage/disk/rows-schema.ts";

test.each([
  { format: 1, encryptionMetadata: undefined },
  { format: 2, encryptionMetadata: "note" },
] as const)("a page of changes visits only its own rows, in format $format", (store) => {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-schema-"));
  const db = new Database(path.join(directory, "lockd.db"));
  onTestFinished(() => {
    db.close();
    rmSync(directory, { recursive: true });
  });
  prepareForWriting(db, db.name, store.encryptionMetadata);
  const { source } = prepareStatements(db, store.format).changes;
  expect(db.prepare(`EXPLAIN QUERY PLAN ${source}`).all(0, 1)).toMatchObject([
    { detail: expect.stringContaining("USING INDEX changes (seq>?") },
  ]);
});
