/** Runs one statement of `lockd sql` on PostgreSQL, and writes its rows as JSON. */
import { once } from "node:events";
import type { ClientBase, FieldDef, QueryResult } from "pg";
import { parsePassThrough, printJson } from "../../api/json-text.ts";
import { UsageError } from "../../api/usage-error.ts";
import { firstWords, transactionControl } from "../../features/sql/platform/statements.ts";
import type { Statement, StatementResult } from "./sql-socket.ts";

/**
 * Refuses a statement that would commit a part of the command's work, or whose data has no way to
 * or from the command. @throws UsageError
 */
export function refuseStatement(text: string): void {
  const control = transactionControl(text);
  if (control !== undefined) {
    throw new UsageError(
      `${control} is not allowed: all statements of the command are one ` +
        "transaction, which exit code 0 commits and any other rolls back",
    );
  }
  if (firstWords(text)[0] === "copy" && /\bstd(in|out)\b/i.test(text)) {
    throw new UsageError("COPY cannot use standard input or output here; use INSERT or SELECT");
  }
}

/** Calls `onRow` for each row as it arrives. @throws what the driver throws */
export async function runStatement(
  db: ClientBase,
  { text, parameters }: Statement,
  onRow: (json: string) => void,
): Promise<StatementResult> {
  const { Query } = await import("../../features/sql/platform/pg-sdk.ts");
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
