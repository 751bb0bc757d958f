import { controlCharacters, escapeControls } from "../../api/control-characters.ts";

/** Replaces each control character by `?`, for a cell or a field whose width matters. */
export function plainText(text: string): string {
  return text.replace(controlCharacters, "?");
}

/** Ends each text with a line break, and escapes those inside it: no value can forge a line. */
export function asLines(lines: string | readonly string[]): string {
  return [lines].flat().reduce((text, line) => `${text}${escapeControls(line)}\n`, "");
}

/** Blocks of finished lines, with an empty line between those that are not empty. */
export function paragraphs(blocks: readonly string[]): string {
  return blocks.filter(Boolean).join("\n");
}

/** In UTF-8 read as Latin-1: what may be a control character in JSON, and the start of one. */
const suspect = /\x7f|[\xc2\xd8][\x80-\xbf]|\xe2[\x80\x81][\x80-\xbf]/g;
const unfinished = /(?:[\xc2\xd8]|\xe2[\x80\x81]?)$/;

/** Escapes the control characters in streamed JSON. Other bytes stay, also those not UTF-8. */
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

/** Masks the credentials of URLs and flags in a text that may quote what the user has typed. */
export function withoutSecrets(text: string): string {
  return (
    text
      // A secret key of S3 may contain a slash.
      .replace(/\b((?:s3|aws|azure):\/\/)[^\s?]*@/gi, "$1***@")
      .replace(/(:\/\/)[^/@\s,]*@/g, "$1***@")
      .replace(/([?&]sas=)[^\s"']*?(?=&endpoint=|[\s"']|$)/gi, "$1***")
      .replace(/((?:\b|%26|%3F)sig(?:=|%3D))[^\s&"']+/gi, "$1***")
      .replace(/(--azure-(?:key|sas-token)=)\S+/g, "$1***")
  );
}

/** A store URL without its SAS token; it works where the environment has one. */
export function withoutToken(url: string): string {
  if (!/^\s*azure:.*[?&]sas=/is.test(url)) return url;
  const endpoint = /[?&](endpoint=[^&]*)/.exec(url)?.[1];
  return url.replace(/\?.*/s, () => (endpoint === undefined ? "" : `?${endpoint}`));
}

/** Rows with aligned columns, two spaces between them. */
export function columns(given: readonly (readonly string[])[]): string {
  const rows = given.map((row) => row.map(plainText));
  const widths = (rows[0] ?? []).map((_, at) =>
    Math.max(...rows.map((row) => row[at]?.length ?? 0)),
  );
  const line = (row: readonly string[]): string =>
    row
      .map((cell, at) => cell.padEnd(widths[at] ?? 0))
      .join("  ")
      .trimEnd();
  return rows.map((row) => `${line(row)}\n`).join("");
}

/** Like {@link columns} with a header row; empty when there are no rows. */
export function table(head: readonly string[], rows: readonly (readonly string[])[]): string {
  return rows.length === 0 ? "" : columns([head, ...rows]);
}

export function numbered(count: number, one: string, many = `${one}s`): string {
  return `${count} ${count === 1 ? one : many}`;
}

export function isoTime(unix: number): string {
  return new Date(unix * 1000).toISOString().replace(".000Z", "Z");
}

/** `2h 05m`, `3m 20s`, `12s`: two units are enough to act on. */
export function spanText(ms: number): string {
  const seconds = Math.max(0, Math.round(ms / 1000));
  const minutes = Math.floor(seconds / 60);
  const two = (value: number): string => String(value % 60).padStart(2, "0");
  if (minutes >= 60) return `${Math.floor(minutes / 60)}h ${two(minutes)}m`;
  return minutes > 0 ? `${minutes}m ${two(seconds)}s` : `${seconds}s`;
}
