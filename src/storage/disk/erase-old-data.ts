import { rm } from "node:fs/promises";
import path from "node:path";
import { syncDirectory } from "./content-files.ts";
import { entriesOf } from "./kept-bodies.ts";
import { storeFailureOf, whenFree } from "./sqlite-failure.ts";
import type { SqliteRows } from "./sqlite-rows.ts";

/**
 * What may hold old data beside the database: journal files kept for reuse, the query index,
 * unfinished uploads, and bodies kept for snapshots. All are made again when they are needed.
 */
const derived = ["journal", "index", "content/tmp", "content/kept"];

/**
 * Leaves nothing in a store's files but its current records and bodies. The caller owns the store
 * and has recovered its journal. @throws StoreFailure
 */
export async function eraseOldData(directory: string, rows: SqliteRows): Promise<void> {
  // This fails while a snapshot is open, so nobody needs the kept bodies afterwards.
  await whenFree(() => rows.eraseOldData());
  for (const place of derived.map((name) => path.join(directory, name))) {
    try {
      await rm(place, { recursive: true, force: true, maxRetries: 3 });
    } catch (error) {
      throw storeFailureOf(error, place);
    }
  }
  // Deletions are lazy; these must not be undone by a power cut.
  try {
    await syncDirectory(directory);
    for (const below of await directoriesBelow(path.join(directory, "content"))) {
      await syncDirectory(below);
    }
  } catch (error) {
    throw storeFailureOf(error, directory);
  }
}

async function directoriesBelow(root: string): Promise<string[]> {
  const shards = await entriesOf(root);
  return shards.length === 0 ? [] : [root, ...shards.map((shard) => path.join(root, shard))];
}
