/**
 * Reads a file of JSON lines that several processes append to, at a cost that does not grow with
 * the file. Nothing rewrites the file, so writers need no lock.
 */
import {
  closeSync,
  openSync,
  readFileSync,
  readSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { orUndefined } from "../../api/or-undefined.ts";

/** How far a file has been read. */
export interface LogPosition {
  readonly offset: number;
  /** The text that ends there, by which a file that was deleted and begun anew is recognised. */
  readonly before: string;
}

export const logStart: LogPosition = { offset: 0, before: "" };

const chunkBytes = 64 * 1024;

/**
 * Calls `visit` with the whole lines after `from`, several at a time.
 * @returns the new position, and the text after the last line break, which may still grow.
 *   Undefined if the file cannot be read, or is not the one of `from`
 */
export function readLines(file: string, from: LogPosition, visit: (lines: string) => void) {
  const descriptor = orUndefined(() => openSync(file, "r"));
  if (descriptor === undefined) return undefined;
  const buffer = Buffer.allocUnsafe(chunkBytes);
  const read = (offset: number): Buffer =>
    buffer.subarray(0, readSync(descriptor, buffer, 0, chunkBytes, offset));
  try {
    let { offset, before } = from;
    if (read(offset - before.length).toString("latin1", 0, before.length) !== before)
      return undefined;
    for (;;) {
      const chunk = read(offset);
      // No entry is as long as a chunk, but the zeros that a crash leaves may be.
      const end = chunk.lastIndexOf("\n") + 1 || (chunk.length === chunkBytes ? chunkBytes : 0);
      if (end === 0) return { position: { offset, before }, rest: chunk.toString() };
      visit(chunk.toString("utf8", 0, end));
      offset += end;
      before = chunk.toString("latin1", Math.max(0, end - 256), end);
    }
  } catch {
    return undefined;
  } finally {
    closeSync(descriptor);
  }
}

/** Ignores a line that is cut off, or still being written. */
export function parseLines<Entry>(text: string, prefix = "{"): Entry[] {
  return text
    .split("\n")
    .filter((line) => line.startsWith(prefix))
    .flatMap((line) => orUndefined(() => JSON.parse(line) as Entry) ?? []);
}

interface SummarizedLog<Entry> {
  readonly file: string;
  /** Only the lines that begin with this count. */
  readonly prefix?: string;
  /** A cache, which any reader may replace and anybody may delete. */
  readonly summaryFile: string;
  /** Returns fewer entries that can stand for these. */
  readonly summarize: (entries: readonly Entry[]) => readonly Entry[];
}

interface Summary<Entry> {
  readonly position: LogPosition;
  readonly entries: readonly Entry[];
}

/** A reader writes a new summary once this much follows the last one, a millisecond's work. */
const unsummarizedEntriesMax = 256;
const unsummarizedBytesMax = 1024 * 1024;

/** The summary of the file's beginning, and the entries after it. A missing file has none. */
export function readSummarized<Entry>(log: SummarizedLog<Entry>): Entry[] {
  const summary = () => JSON.parse(readFileSync(log.summaryFile, "utf8")) as Summary<Entry>;
  return (
    orUndefined(() => readAfter(log, summary())) ??
    readAfter(log, { position: logStart, entries: [] }) ??
    []
  );
}

function readAfter<Entry>(log: SummarizedLog<Entry>, summary: Summary<Entry>): Entry[] | undefined {
  const { file, prefix, summaryFile } = log;
  const added: Entry[] = [];
  const read = readLines(file, summary.position, (lines) =>
    added.push(...parseLines<Entry>(lines, prefix)),
  );
  if (read === undefined) return undefined;
  const { position, rest } = read;
  let entries: readonly Entry[] = [...summary.entries, ...added];
  const addedBytes = position.offset - summary.position.offset;
  if (added.length > unsummarizedEntriesMax || addedBytes > unsummarizedBytesMax) {
    entries = log.summarize(entries);
    const draft = `${summaryFile}.${process.pid}`;
    orUndefined(() => {
      writeFileSync(draft, JSON.stringify({ position, entries }), { mode: 0o600 });
      renameSync(draft, summaryFile);
    });
    orUndefined(() => rmSync(draft));
  }
  return [...entries, ...parseLines<Entry>(rest, prefix)];
}
