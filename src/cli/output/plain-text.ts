/** Lines, columns and tables of text, with control characters escaped. */
import { escapeControls } from "../../api/control-characters.ts";
import { plainText } from "../../platform/text.ts";
import { type ColumnShape, gap, layOut } from "./table.ts";

/** Ends each text with a line break, and escapes those inside it: no value can forge a line. */
export function asLines(lines: string | readonly string[]): string {
  return [lines].flat().reduce((text, line) => `${text}${escapeControls(line)}\n`, "");
}

/** Blocks of finished lines, with an empty line between those that are not empty. */
export function paragraphs(blocks: readonly string[]): string {
  return blocks.filter(Boolean).join("\n");
}

/**
 * Both patterns match UTF-8 bytes read as Latin-1: a possible control character, and one that a
 * chunk boundary has cut.
 */
const suspect = /\x7f|[\xc2\xd8][\x80-\xbf]|\xe2[\x80\x81][\x80-\xbf]/g;
const unfinished = /(?:[\xc2\xd8]|\xe2[\x80\x81]?)$/;

/**
 * Escapes the control characters in streamed JSON. All other bytes pass unchanged, even invalid
 * UTF-8.
 */
export async function* escapedJson(chunks: AsyncIterable<Uint8Array | string>) {
  const escaped = (bytes: string): string =>
    Buffer.from(escapeControls(Buffer.from(bytes, "latin1").toString())).toString("latin1");
  let held = "";
  for await (const chunk of chunks) {
    const bytes = held + Buffer.from(chunk).toString("latin1");
    held = unfinished.exec(bytes.slice(-2))?.[0] ?? "";
    const whole = bytes.slice(0, bytes.length - held.length);
    yield Buffer.from(whole.replace(suspect, escaped), "latin1");
  }
  if (held !== "") yield Buffer.from(held, "latin1");
}

/** Rows with aligned columns, two spaces between them. */
export function columns(given: readonly (readonly string[])[]): string {
  const rows = given.map((row) => row.map(plainText));
  const shapes = (rows[0] ?? []).map((_, at): ColumnShape & { at: number } => ({ at }));
  const placed = layOut(shapes, { textsOf: ({ at }) => rows.map((row) => row[at] ?? "") });
  const lines = rows.map((row) =>
    row.map((text, at) => placed[at]?.fitted(text) ?? text).join(gap),
  );
  return lines.map((line) => `${line.trimEnd()}\n`).join("");
}

/** Like {@link columns} with a header row; empty when there are no rows. */
export function table(head: readonly string[], rows: readonly (readonly string[])[]): string {
  return rows.length === 0 ? "" : columns([head, ...rows]);
}
