/** The format of the database is all that keeps release 0.1.0 away from a store. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import Database from "better-sqlite3";
import { expect, onTestFinished, test } from "vitest";
import { raiseMarkFormat } from "../../../src/engine/records/store-mark.ts";
import { openDiskStore } from "../../../src/storage/disk/open-disk-store.ts";

test.each(["multi-process", "exclusive"] as const)(
  "the format has changed when the lock-out returns (%s)",
  async (accessMode) => {
    const directory = mkdtempSync(path.join(tmpdir(), "lockd-lock-out-"));
    const store = await openDiskStore({ directory, accessMode });
    const db = new Database(path.join(directory, "lockd.db"), { readonly: true });
    onTestFinished(async () => {
      db.close();
      await store.close();
      rmSync(directory, { recursive: true });
    });
    const format = db.prepare("SELECT value FROM meta WHERE key = 'format'").pluck();
    expect(format.get()).toBe(1);
    await raiseMarkFormat(store);
    expect(format.get()).toBe(4);
  },
);
