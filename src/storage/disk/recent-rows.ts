/**
 * `Store.writtenSince` for a disk store in multi-process mode. SQLite cannot tell which rows
 * another process has changed or deleted, so once a reader has asked for it, commits note that in
 * rows of `meta`. A row's key has the sequence before its writes, and its value is a JSON array:
 * the sequence after them, and their names. Servers note nothing, which shows as a
 * gap in the sequences.
 *
 * The keys sort just before `seq`, which every commit writes, so most notes change no further page.
 */
import { orUndefined } from "../../api/or-undefined.ts";
import { recentPrefix, recentWritesMin } from "../../ports/recent-writes.ts";
import type { JournalEntry } from "../common/entry-frame.ts";
import type { Statements } from "./rows-schema.ts";

/** Characters of names after which a row ends. A longer row would slow every lookup in `meta`. */
const rowLengthMax = 800;

/** Old rows are deleted once in so many writes. */
const deleteEvery = 1_024;

/** The row of `meta` with the sequence up to which commits are noted. */
export const notedUntilKey = "noted_until";

/** A request lasts for so many writes, so that a store stops paying when no queue is long. */
export const notedWritesMax = 1_000_000;

/** The sequence up to which commits are noted; 0 if nobody has asked for that. */
export function notedUntil(statements: Statements): number {
  return Number((statements.meta.get(notedUntilKey) as { value: unknown } | undefined)?.value ?? 0);
}

function keyOf(seq: number): string {
  return `recent/${String(seq).padStart(16, "0")}`;
}

/** Notes the entries that follow the sequence `before`, inside the caller's transaction. */
export function noteWrites(
  statements: Statements,
  entries: readonly JournalEntry[],
  before: number,
): void {
  if (before >= notedUntil(statements)) return;
  const last = before + entries.length;
  let from = before;
  let length = 0;
  let names: string[] = [];
  for (const { name, seq } of entries) {
    if (name.startsWith(recentPrefix)) {
      names.push(name);
      length += name.length;
    }
    if (length < rowLengthMax && seq < last) continue;
    statements.setMeta.run(keyOf(from), JSON.stringify([seq, ...names]));
    from = seq;
    length = 0;
    names = [];
  }
  if (last > recentWritesMin && last % deleteEvery < entries.length) {
    statements.deleteMetaBetween.run(keyOf(0), keyOf(last - recentWritesMin));
  }
}

/** The names written after the sequence `from` and up to `to`; undefined if any is not noted. */
export function notedWrites(
  statements: Statements,
  prefix: string,
  { from, to }: { readonly from: number; readonly to: number },
): string[] | undefined {
  const found: string[] = [];
  let reached = from;
  for (const row of statements.metaBetween.iterate(keyOf(from), keyOf(to))) {
    const [key, value] = row as [string, string];
    const note: unknown = orUndefined(() => JSON.parse(value));
    if (key !== keyOf(reached) || !Array.isArray(note)) return undefined;
    const [seq, ...names] = note as [number, ...string[]];
    for (const name of names) if (name.startsWith(prefix)) found.push(name);
    reached = seq;
  }
  return reached === to ? found : undefined;
}
