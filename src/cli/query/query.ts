/** `lockd query`: builds the request and prints a page. */
import type { Lockd, LockdCall } from "../../api/lockd.ts";
import type { NamespaceConfig, QueryEnd, QueryRequest } from "../../api/queries.ts";
import { parseSelector } from "../../lql/selector/parse-selector.ts";
import { allIslandsFlag, Flags, type Given, keyFlags } from "../flags.ts";
import { firstGiven } from "../lease/lease-input.ts";
import { type FormFlags, writeResult } from "../output/output.ts";
import { writeTo } from "../state/state-format.ts";
import { UsageError } from "../usage-error.ts";
import { parseWhole } from "../values.ts";
import { type RowsTarget, writeRows } from "./query-rows.ts";

export const queryFlags = {
  namespace: keyFlags.namespace,
  documents: Flags.boolean({ char: "d", description: "whole documents, one a line" }),
  directory: Flags.string({
    char: "F",
    description: "write one file per document into this directory",
  }),
  file: Flags.string({ char: "f", description: "file to write, - for stdout" }),
  output: Flags.string({
    char: "o",
    options: ["json", "text"],
    description: "keys as one JSON array, or one a line; default json",
  }),
  limit: Flags.string({ description: "rows of the page, at most 1000; default 100" }),
  cursor: Flags.string({ description: "continue after the previous page" }),
  engine: Flags.string({
    options: ["auto", "index", "scan"],
    description: "how to find them; default what the namespace prefers",
  }),
  refresh: Flags.string({
    options: ["wait_for", "wait-for"],
    description: "index earlier commits first; always done inline",
  }),
  rows: Flags.boolean({ description: "documents with namespace, key and version around them" }),
  "print-meta": Flags.boolean({ description: "cursor, index sequence and counts on stderr" }),
  "all-islands": allIslandsFlag,
} as const;

/** Builds the request; several selectors are joined as lines. @throws UsageError, LqlSyntaxError */
export function queryInput(flags: Given<typeof queryFlags>, selectors: readonly string[]) {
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
  const limit = firstGiven(flags.limit);
  const request: QueryRequest = {
    namespace: firstGiven(flags.namespace),
    selector: parseSelector(selectors.join("\n")),
    limit: limit === undefined ? undefined : parseWhole(limit, "--limit", 0),
    cursor: firstGiven(flags.cursor),
    engine: firstGiven(flags.engine),
    refresh: firstGiven(flags.refresh),
  };
  return { request, documents };
}

/** Writes a page of keys; returns its cursor and metadata. */
export async function printKeys(
  lockd: Lockd,
  { request, call }: { readonly request: QueryRequest; readonly call: LockdCall },
  output: { readonly type: "json" | "text"; readonly file: string | undefined },
): Promise<QueryEnd> {
  const result = await lockd.queries.keys(request, call);
  const { keys } = result;
  const text =
    output.type === "json" ? `${JSON.stringify(keys)}\n` : keys.map((key) => `${key}\n`).join("");
  await writeTo(output.file, text);
  return result;
}

/** Streams a page of documents; returns its cursor and metadata. */
export async function printDocuments(
  lockd: Lockd,
  { request, call }: { readonly request: QueryRequest; readonly call: LockdCall },
  target: RowsTarget,
): Promise<QueryEnd | undefined> {
  const documents = await lockd.queries.documents(request, call);
  try {
    await writeRows(documents, target);
  } finally {
    await documents.close();
  }
  return documents.end;
}

/** The JSON that `--print-meta` prints. */
export function endText(end: QueryEnd | undefined): string {
  return JSON.stringify({
    cursor: end?.cursor,
    index_seq: end?.indexSeq,
    metadata: end?.metadata ?? {},
  });
}

export async function writeNamespaceConfig(
  flags: FormFlags,
  { namespace, preferredEngine, fallbackEngine, etag }: NamespaceConfig,
): Promise<void> {
  const query = { preferred_engine: preferredEngine, fallback_engine: fallbackEngine };
  const lines = [
    `Namespace: ${namespace}`,
    `Preferred query engine: ${preferredEngine}`,
    `Fallback query engine: ${fallbackEngine}`,
    ...(etag === undefined ? [] : [`ETag: ${etag}`]),
  ];
  await writeResult(flags, { namespace, query, etag }, `${lines.join("\n")}\n`);
}
