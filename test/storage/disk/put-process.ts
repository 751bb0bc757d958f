/**
 * Another process that tries once to put a record, and prints `applied` or why it could not.
 * `released` ignores the directory's mutex, as 0.3.0 does. `killed` leaves its write in the WAL.
 * `stopped` stops inside its transaction.
 */
import path from "node:path";
import { SqliteRows } from "../../../src/storage/disk/sqlite-rows.ts";

const [directory = "", name = "", kind] = process.argv.slice(2);
try {
  const file = path.join(directory, "lockd.db");
  const rows = SqliteRows.open({ path: file, isMultiProcess: kind !== "released" });
  const step = { kind: "put", name, bytes: Buffer.from(name), when: { kind: "any" } } as const;
  rows.applyBatches([[step]], () => kind === "stopped" && process.kill(process.pid, "SIGSTOP"));
  if (kind === "killed") process.kill(process.pid, "SIGKILL");
  rows.close();
  process.stdout.write("applied");
} catch (error) {
  process.stdout.write(String(error));
}
