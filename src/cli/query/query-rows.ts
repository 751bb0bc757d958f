/** Writes the rows of a documents query to standard output, one file, or one file each. */

import path from "node:path";
import type { DocumentRow } from "../../api/queries.ts";
import { replaceFile, writing } from "../../platform/replace-file.ts";
import { escapedJson } from "../output/plain-text.ts";
import { writeTo } from "../state/state-format.ts";

export interface RowsTarget {
  /** A file; undefined or `-` for standard output. */
  readonly file: string | undefined;
  readonly directory: string | undefined;
  /** Write whole rows (namespace, key, version, document) instead of bare documents. */
  readonly rows: boolean;
}

/** Files are written atomically: each appears only when it is complete. */
export async function writeRows(
  all: AsyncIterable<DocumentRow>,
  { file, directory, rows: whole }: RowsTarget,
): Promise<void> {
  if (directory === undefined) {
    const lines = linesOf(all, whole);
    // A pipe or a file gets the documents byte for byte.
    const isShown = (file ?? "-") === "-" && process.stdout.isTTY;
    return await writeTo(file, isShown ? escapedJson(lines) : lines);
  }
  const { makeDirectory } = await import("../../storage/make-directory.ts");
  await writing(directory, () => makeDirectory(directory, 0o755));
  const names = new DocumentNames();
  for await (const row of all) {
    await replaceFile(path.join(directory, names.next(row.key)), lineOf(row, whole));
  }
}

async function* linesOf(rows: AsyncIterable<DocumentRow>, whole: boolean) {
  for await (const row of rows) yield* lineOf(row, whole);
}

/** Large documents are streamed. */
async function* lineOf(
  { namespace, key, version, doc }: DocumentRow,
  whole: boolean,
): AsyncGenerator<Uint8Array | string> {
  const names = `"ns":${JSON.stringify(namespace)},"key":${JSON.stringify(key)}`;
  const head = whole ? `{${names},${version === 0 ? "" : `"ver":${version},`}"doc":` : "";
  const tail = whole ? "}\n" : "\n";
  if (doc instanceof Uint8Array) {
    yield Buffer.concat([Buffer.from(head), doc, Buffer.from(tail)]);
    return;
  }
  yield head;
  yield* doc;
  yield tail;
}

/** Derives a unique file name for each key. */
export class DocumentNames {
  readonly #given = new Set<string>();

  /** @example next("a/b") // "a-b.json", and "a-b-1.json" for a later "a-b" */
  next(key: string): string {
    const base = baseName(key);
    let name = base;
    for (let again = 1; this.#given.has(name); again += 1) name = `${base}-${again}`;
    this.#given.add(name);
    return `${name}.json`;
  }
}

function baseName(key: string): string {
  const name = key
    .replace(/[\s/\\]/g, "-")
    .replace(/[^\p{L}\p{Nd}_.-]/gu, "_")
    .replace(/^[-_.]+|[-_.]+$/g, "");
  return name === "" ? "doc" : name;
}
