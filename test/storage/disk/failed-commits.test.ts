/** Which failures of a commit show that nothing was written. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { StoreFailure } from "../../../src/ports/store.ts";
import { CommitOutcomeUnknown, RowsConnection } from "../../../src/storage/disk/rows-connection.ts";

test.each([
  { code: "SQLITE_FULL", thrown: StoreFailure, runs: 2 },
  { code: "SQLITE_IOERR_FSYNC", thrown: CommitOutcomeUnknown, runs: 1 },
  // The shared memory grows after the sync, so this full disk may have taken the commit.
  { code: "SQLITE_IOERR_SHMSIZE", thrown: CommitOutcomeUnknown, runs: 1 },
])("after $code, a write has run $runs times and throws $thrown.name", ({ code, thrown, runs }) => {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-commits-"));
  const connection = new RowsConnection({ path: path.join(directory, "lockd.db") });
  onTestFinished(() => {
    connection.close();
    rmSync(directory, { recursive: true, force: true });
  });
  vi.spyOn(connection.current.statements.commit, "run").mockImplementation(() => {
    throw Object.assign(new Error("the commit has failed"), { code });
  });
  const run = vi.fn();
  expect(() => connection.write(run, 0)).toThrow(thrown);
  expect(run).toHaveBeenCalledTimes(runs);
});
