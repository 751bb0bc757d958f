/** A file of revoked serials: one a line, `#` begins a comment. */
import { readFileSync } from "node:fs";
import { LockdConfigError } from "../api/errors.ts";
import { lenientText, NotText, readText } from "../bytes/text-encoding.ts";
import { normalSerial } from "./certificate.ts";

export interface Denylist {
  readonly serials: readonly string[];
  /** Numbers of the lines that are neither a serial nor a comment; they revoke nothing. */
  readonly ignoredLines: readonly number[];
}

/**
 * A serial as people paste it: bare, as openssl prints it (`serial=2F1C9A`), or at the end of an
 * owner or identity (`web-7/CN=worker-1#2f1c9a`). Any other `#` begins a comment.
 */
export function pastedSerial(text: string): string | undefined {
  const entry = text.replace(/(^|\s)#.*/s, "").trim();
  const [, ofIdentity] = /^[^#]*CN=.*#([^#]*)$/s.exec(entry) ?? [];
  return normalSerial(ofIdentity ?? entry.replace(/^serial\s*=|#.*/gis, ""));
}

export function parseDenylist(text: string): Denylist {
  const serials: string[] = [];
  const ignoredLines: number[] = [];
  for (const [at, line] of text.split(/\r\n?|\n/).entries()) {
    const serial = pastedSerial(line);
    if (serial !== undefined) serials.push(serial);
    else if (/^\s*[^\s#]/.test(line)) ignoredLines.push(at + 1);
  }
  return { serials, ignoredLines };
}

/** A missing file is an error: it must not pass for an empty list. @throws invalid_bundle */
export function readDenylist(file: string): Denylist {
  try {
    const bytes = readFileSync(file);
    const text = lenientText(bytes, file);
    const list = parseDenylist(text);
    // Comments may be in any encoding, but no serial must be missed because of one.
    const lines = text.split(/\r\n?|\n/);
    const isGarbled = (line: number) => lines[line - 1]?.includes("\ufffd");
    const mayHide = list.ignoredLines.some(isGarbled) || text.includes("\0");
    return mayHide ? parseDenylist(readText(bytes, file)) : list;
  } catch (cause) {
    if (cause instanceof NotText) {
      throw new LockdConfigError("invalid_bundle", `denylist ${cause.message}`, { cause });
    }
    const { code, message } = cause as NodeJS.ErrnoException;
    const problem =
      code === "ENOENT"
        ? "not found (create it, empty if nothing is revoked, or unset denylist-path)"
        : `cannot be read: ${message}`;
    throw new LockdConfigError("invalid_bundle", `denylist ${file} ${problem}`, { cause });
  }
}
