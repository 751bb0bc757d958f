/** A file of revoked serials: one a line, `#` begins a comment. */
import { readFileSync } from "node:fs";
import { LockdConfigError } from "../api/errors.ts";
import { detectEncoding } from "../bytes/byte-order-mark.ts";
import { normalSerial } from "./certificate.ts";

export interface Denylist {
  readonly serials: readonly string[];
  /** Numbers of the lines that are neither a serial nor a comment; they revoke nothing. */
  readonly ignoredLines: readonly number[];
}

export function parseDenylist(text: string): Denylist {
  const serials: string[] = [];
  const ignoredLines: number[] = [];
  for (const [at, line] of text.split(/\r\n?|\n/).entries()) {
    const entry = line.replace(/#.*/s, "").trim();
    const serial = normalSerial(entry);
    if (serial !== undefined) serials.push(serial);
    else if (entry !== "") ignoredLines.push(at + 1);
  }
  return { serials, ignoredLines };
}

/** A missing file is an error: it must not pass for an empty list. @throws invalid_bundle */
export function readDenylist(file: string): Denylist {
  try {
    const { decoder, rest } = detectEncoding(readFileSync(file));
    return parseDenylist(decoder?.decode(rest) ?? Buffer.from(rest).toString("utf8"));
  } catch (cause) {
    const { code, message } = cause as NodeJS.ErrnoException;
    const problem =
      code === "ENOENT"
        ? "not found (create it, empty if nothing is revoked, or unset denylist-path)"
        : `cannot be read: ${message}`;
    throw new LockdConfigError("invalid_bundle", `denylist ${file} ${problem}`, { cause });
  }
}
