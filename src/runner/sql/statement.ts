/** Runs one statement of `lockd sql` on PostgreSQL, and writes its rows as JSON. */
import { once } from "node:events";
import type { ClientBase, FieldDef, QueryResult } from "pg";
import { parsePassThrough, printJson } from "../../api/json-text.ts";
import { UsageError } from "../../api/usage-error.ts";
import type { Statement, StatementResult } from "./sql-socket.ts";

/** The first words of the statements that begin or end a transaction. A savepoint does neither. */
const controlWords =
  /^(abort|begin|commit|end|start|prepare transaction|rollback(?!( work| transaction)? to ))(?= )/;

/**
 * Refuses a statement that would commit a part of the command's work, or whose data has no way to
 * or from the command. @throws UsageError
 */
export function refuseStatement(text: string): void {
  const words = `${firstWords(text).join(" ")} `;
  const [control] = controlWords.exec(words) ?? [];
  if (control !== undefined) {
    throw new UsageError(
      `${control.toUpperCase()} is not allowed: all statements of the command are one ` +
        "transaction, which exit code 0 commits and any other rolls back",
    );
  }
  if (words.startsWith("copy ") && /\bstd(in|out)\b/i.test(text)) {
    throw new UsageError("COPY cannot use standard input or output here; use INSERT or SELECT");
  }
}

/** The first three words in lower case, without comments. */
function firstWords(text: string): string[] {
  const token = /--[^\n\r]*|\/\*|[\w$\u0080-\uffff]+/g;
  const words: string[] = [];
  for (let found = token.exec(text); found && words.length < 3; found = token.exec(text)) {
    if (found[0].startsWith("--")) continue;
    if (found[0] === "/*") token.lastIndex = commentEnd(text, token.lastIndex);
    else words.push(found[0].toLowerCase());
  }
  return words;
}

/** The end of the block comment that is open at `from`. Such comments nest in PostgreSQL. */
function commentEnd(text: string, from: number): number {
  let depth = 1;
  for (const { 0: bracket, index } of text.slice(from).matchAll(/\/\*|\*\//g)) {
    depth += bracket === "/*" ? 1 : -1;
    if (depth === 0) return from + index + bracket.length;
  }
  return text.length;
}

/** Calls `onRow` for each row as it arrives. @throws what the driver throws */
export async function runStatement(
  db: ClientBase,
  { text, parameters }: Statement,
  onRow: (json: string) => void,
): Promise<StatementResult> {
  const { Query } = await import("../../platform/postgres/pg-sdk.ts");
  const config = {
    text,
    values: [...parameters],
    // In this mode PostgreSQL refuses a second statement, which could be a COMMIT.
    queryMode: "extended",
    rowMode: "array",
    types: { getTypeParser: () => String },
  };
  const query = new Query<(string | null)[]>(config);
  query.on("error", () => {});
  query.on("row", (values, result) => onRow(rowJson(result?.fields ?? [], values)));
  const [{ command, rowCount }] = (await once(db.query(query), "end")) as [QueryResult];
  return { command, row_count: rowCount };
}

/** Built as text, because an object would reorder numeric names and drop repeated ones. */
function rowJson(fields: readonly FieldDef[], values: readonly (string | null)[]): string {
  const pairs = fields.map(
    ({ name, dataTypeID }, at) => `${printJson(name)}:${valueJson(dataTypeID, values[at] ?? null)}`,
  );
  return `{${pairs.join(",")}}`;
}

/** PostgreSQL's ids of boolean; of json and jsonb; of smallint, integer, real, double precision. */
const booleanType = 16;
const jsonTypes = [114, 3802];
const numberTypes = [21, 23, 700, 701];

/** Other types keep PostgreSQL's text. As a number, a bigint would be rounded by most readers. */
function valueJson(type: number, text: string | null): string {
  if (text === null) return "null";
  if (type === booleanType) return String(text === "t");
  if (jsonTypes.includes(type)) return printJson(parsePassThrough(text));
  return numberTypes.includes(type) && Number.isFinite(Number(text)) ? text : printJson(text);
}
