/** `lockd query`: builds the request and prints the result. */

import path from "node:path";
import type { DocumentRow, NamespaceConfig, QueryEnd, QueryRequest } from "../../../api/queries.ts";
import { UsageError } from "../../../api/usage-error.ts";
import { allIslandsFlag, Flags, keyFlags, type ParsedFlags } from "../../../cli/flags.ts";
import {
  type FormatFlags,
  note,
  noteOnce,
  writeResult,
  writeTo,
} from "../../../cli/output/output.ts";
import { asLines, escapedJson } from "../../../cli/output/plain-text.ts";
import { keepText } from "../../../cli/queue/queue-output.ts";
import { replaceFile, writing } from "../../../platform/files/replace-file.ts";
import { firstGiven, parseWhole } from "../../../platform/values.ts";
import type { QueryPages } from "../client/query-pages.ts";
import { likelyMistakes } from "../lql/likely-mistakes.ts";
import { parseSelector } from "../lql/selector/parse-selector.ts";

const rowsDefault = 100;

export const queryFlags = {
  namespace: keyFlags.namespace,
  documents: Flags.boolean({ char: "d", description: "whole documents, one a line" }),
  directory: Flags.string({
    char: "F",
    description: "directory for all documents, a file each",
  }),
  file: Flags.string({
    char: "f",
    description: "file for all that is found, - for stdout",
  }),
  output: Flags.string({
    char: "o",
    options: ["json", "text"],
    description: "keys as one JSON array, or one a line; default json",
  }),
  limit: Flags.string({
    description: "most rows to return; default 100, but all for --file and --directory",
  }),
  all: Flags.boolean({ description: "all rows, however many" }),
  cursor: Flags.string({ description: "continue after the previous page" }),
  engine: Flags.string({
    options: ["auto", "index", "scan"],
    description: "how to run the query; default: the namespace's preferred engine",
  }),
  refresh: Flags.string({
    options: ["wait_for", "wait-for"],
    description: "first add all commits to the index; always done without a server",
  }),
  rows: Flags.boolean({ description: "documents with namespace, key and version around them" }),
  "print-meta": Flags.boolean({ description: "cursor, index sequence and counts on stderr" }),
  "all-islands": allIslandsFlag,
} as const;

/** Builds the request; several selectors are joined as lines. @throws UsageError, LqlSyntaxError */
export function queryInput(flags: ParsedFlags<typeof queryFlags>, selectors: readonly string[]) {
  if (selectors.length === 0) {
    throw new UsageError('name a selector, for example /status=open; "" stands for everything');
  }
  const documents = flags.documents === true || flags.directory !== undefined;
  if (flags.directory !== undefined && flags.file !== undefined) {
    throw new UsageError("--directory cannot be combined with --file");
  }
  if (documents && flags.output === "text") {
    throw new UsageError("--output text lists keys; documents are always JSON");
  }
  if (flags.rows === true && !documents) {
    throw new UsageError("--rows goes with --documents or --directory");
  }
  const single = (["file", "directory", "cursor"] as const).find((name) => name in flags);
  if (flags["all-islands"] === true && single !== undefined) {
    throw new UsageError(`--all-islands and --${single} cannot be combined`);
  }
  const provided = firstGiven(flags.limit);
  if (flags.all === true && provided !== undefined) {
    throw new UsageError("--all and --limit cannot be combined");
  }
  // Files get all rows by default: users take them for complete, and nobody reads the notes of a
  // nightly job.
  const isSaved = flags.directory !== undefined || (flags.file ?? "-") !== "-";
  const limit = parseWhole(provided ?? "0", "--limit", 0);
  const rowsMax = limit || (isSaved || flags.all ? Number.POSITIVE_INFINITY : rowsDefault);
  const request: QueryRequest = {
    namespace: firstGiven(flags.namespace),
    selector: parseSelector(selectors.join("\n")),
    cursor: firstGiven(flags.cursor),
    engine: firstGiven(flags.engine),
    refresh: firstGiven(flags.refresh),
  };
  const mistakes = [...likelyMistakes({ selector: request.selector, texts: selectors }).values()];
  // A user who sets a small limit expects more rows, and needs no note about them.
  return { request, documents, rowsMax, wantsAll: isSaved || rowsMax >= rowsDefault, mistakes };
}

/** Writes the keys as one JSON array, or one a line. */
export async function printKeys(
  pages: QueryPages,
  output: { readonly type: "json" | "text"; readonly file: string | undefined },
): Promise<void> {
  const keys = (await Array.fromAsync(pages.keys())).flat();
  const text = output.type === "json" ? `${JSON.stringify(keys)}\n` : asLines(keys);
  await writeTo(output.file, text);
}

/** Says on stderr what may be wrong with the result, or prints the JSON of `--print-meta`. */
export function noteEnd(
  end: QueryEnd | undefined,
  { asMeta, wantsAll }: { readonly asMeta: boolean; readonly wantsAll: boolean },
  warnings: readonly string[] = [],
): void {
  const { cursor, indexSeq, metadata = {} } = end ?? {};
  if (asMeta) {
    const meta = { cursor, index_seq: indexSeq, metadata };
    note(JSON.stringify(warnings.length === 0 ? meta : { ...meta, warnings }));
    return;
  }
  for (const warning of warnings) noteOnce(warning, true);
  if (wantsAll && cursor !== undefined) note("there are more; see --all, --limit and --cursor");
  noteOfDamage(metadata);
}

export function noteOfDamage(metadata: QueryEnd["metadata"]): void {
  if (metadata.query_documents_unreadable !== undefined) {
    note("damaged documents were left out; see lockd verify store");
  }
}

export async function writeNamespaceConfig(
  flags: FormatFlags,
  { namespace, keys, retentionSeconds, preferredEngine, fallbackEngine, etag }: NamespaceConfig,
): Promise<void> {
  const query = { preferred_engine: preferredEngine, fallback_engine: fallbackEngine };
  const lines = [
    `Namespace: ${namespace}`,
    ...(keys === undefined ? [] : [`Keys: ${keys}`]),
    ...(retentionSeconds === undefined
      ? []
      : [`Retention: ${keepText({ keepSeconds: retentionSeconds })}`]),
    `Preferred query engine: ${preferredEngine}`,
    `Fallback query engine: ${fallbackEngine}`,
    ...(etag === undefined ? [] : [`ETag: ${etag}`]),
  ];
  const json = { namespace, keys, retention_seconds: retentionSeconds, query, etag };
  await writeResult(flags, json, asLines(lines));
}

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
  const { makeDirectory } = await import("../../../platform/files/make-directory.ts");
  await writing(directory, () => makeDirectory(directory, 0o755));
  const names = new DocumentNames();
  for await (const row of all) {
    await replaceFile(path.join(directory, names.next(row.key)), lineOf(row, whole), {
      durable: false,
    });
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
  /** The names given so far, each with the last number that was appended to it. */
  readonly #given = new Map<string, number>();

  /** @example next("a/b") // "a-b.json", and "a-b-1.json" for a later "a-b" */
  next(key: string): string {
    const base = baseName(key);
    let name = base;
    let again = this.#given.get(sameFile(base)) ?? 0;
    while (this.#given.has(sameFile(name))) name = `${base}-${++again}`;
    this.#given.set(sameFile(name), 0).set(sameFile(base), again);
    return `${name}.json`;
  }
}

/** Some file systems take names for one file if they differ only in case or composition. */
function sameFile(name: string): string {
  return name.normalize("NFD").toLowerCase().toUpperCase();
}

/** File systems allow 255 bytes; the rest is for a number, `.json` and a temporary suffix. */
const baseNameBytesMax = 200;

function baseName(key: string): string {
  const { read } = new TextEncoder().encodeInto(key, new Uint8Array(baseNameBytesMax));
  const name = key
    .slice(0, read)
    .replace(/[\s/\\]/g, "-")
    .replace(/[^\p{L}\p{Nd}_.-]/gu, "_")
    .replace(/^[-_.]+|[-_.]+$/g, "");
  return name === "" ? "doc" : name;
}
