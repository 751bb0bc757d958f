/**
 * Reads rows past the settings of the application's driver, which may rename columns, parse text
 * that looks like JSON or a number, or return only declared columns. The server packs each row into
 * one text column, `lockd`, that looks like nothing else.
 */
import { LockdConfigError } from "../../../../api/errors.ts";

/** lockd's statements cast their columns to text. */
export type Row = Readonly<Record<string, string | null | undefined>>;

const prefix = "row ";
const packing = `SELECT '${prefix}' || to_json(result)::text AS lockd FROM result`;

/** The text to send for a statement. One with a `WITH` clause must come from `packedWith`. */
export function packed(statement: string): string {
  const returnsRows = /^(SELECT|INSERT\b.*\bRETURNING)\b/s.test(statement);
  return returnsRows ? `WITH result AS (${statement}) ${packing}` : statement;
}

/** `WITH queries select`, packed. A `WITH` clause that changes rows cannot be nested. */
export function packedWith(queries: string, select: string): string {
  return `WITH ${queries}, result AS (${select}) ${packing}`;
}

/** Takes the text that was sent, and the rows that the driver has returned for it. */
export function unpacked(text: string, rows: unknown): Row[] {
  if (!Array.isArray(rows)) throw wrongResult("the rows as an array");
  // For an update, some drivers return counts in place of rows.
  if (!text.endsWith(packing)) return [];
  return rows.map((row) => {
    const column = Object.values(Object(row)).find(isPacked);
    if (column === undefined) throw wrongResult("each row as an object");
    return JSON.parse(column.slice(prefix.length));
  });
}

function isPacked(value: unknown): value is string {
  return typeof value === "string" && value.startsWith(prefix);
}

function wrongResult(expected: string): LockdConfigError {
  const message = `the driver's query(t, text) must return ${expected}`;
  return new LockdConfigError("invalid_option", message);
}
