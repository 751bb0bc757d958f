/**
 * Starts a checkpointer with ever more free descriptors, until that works. For each failure, prints
 * its kind and message, and asks the same checkpointer again after the shortage.
 */
import { closeSync, openSync } from "node:fs";
import { orUndefined } from "../../src/api/or-undefined.ts";
import type { StoreFailure } from "../../src/ports/store.ts";
import { Checkpointer } from "../../src/storage/disk/journal/checkpointer.ts";
import { SqliteRows } from "../../src/storage/disk/sqlite-rows.ts";

const rows = SqliteRows.open({ path: process.argv[2] ?? "" });
rows.close();
// The built worker is one file, so it gets as far as SQLite with few descriptors.
const built = new URL("../../dist/index.js", import.meta.url).href;
const open = () => orUndefined(() => openSync("/dev/null", "r"));
console.log("failures:");
for (let free = 0; ; free += 1) {
  const checkpointer = new Checkpointer(rows.path, built);
  const taken: number[] = [];
  for (let fd = open(); fd !== undefined; fd = open()) taken.push(fd);
  for (const fd of taken.splice(0, free)) closeSync(fd);
  const result = await checkpointer.shrink().catch((error: StoreFailure) => error);
  for (const fd of taken) closeSync(fd);
  await checkpointer.shrink();
  await checkpointer.stop();
  if (!(result instanceof Error)) break;
  console.log(`${result.kind}: ${result.message}`);
}
