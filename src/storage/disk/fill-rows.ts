/** Fills a new database in bulk, several times faster than its transactions could. */
import { open } from "node:fs/promises";
import { setImmediate as nextTurn } from "node:timers/promises";
import { openPrivate } from "./private-database.ts";
import { prepareForFilling } from "./rows-schema.ts";

/** Most of an insert's cost is per statement. */
const rowsAtOnce = 16;

/** The event loop gets a turn after this many rows, about 10 ms. */
const rowsPerTurn = 2_000;

/** Name, sequence and bytes of one row after the other, as a statement takes them. */
export type RowValues = readonly (string | number | Uint8Array)[];

const columns = 3;

/**
 * There is no journal: after a failure or a crash the file may hold anything. Once this resolves,
 * it is durable, and `SqliteRows.open` completes it.
 * @param batches in the order of names; each is written before the next is read
 * @throws SQLite and file system errors, and what `batches` throws
 */
export async function fillRows(file: string, batches: AsyncIterable<RowValues>): Promise<void> {
  const db = openPrivate(file, { timeout: 0 });
  try {
    const insert = prepareForFilling(db);
    const [many, one] = [insert(rowsAtOnce), insert(1)];
    let sinceTurn = 0;
    for await (const values of batches) {
      for (let at = 0; at < values.length; ) {
        const count = values.length - at >= rowsAtOnce * columns ? rowsAtOnce : 1;
        (count === 1 ? one : many).run(...values.slice(at, at + count * columns));
        at += count * columns;
        sinceTurn += count;
      }
      if (sinceTurn >= rowsPerTurn) sinceTurn = await nextTurn(0);
    }
    db.exec("COMMIT");
  } finally {
    db.close();
  }
  // Not left to SQLite, which would hold up the event loop. No connection has locks to lose now.
  await using handle = await open(file, "r+");
  await handle.sync();
}
