/** A file of revoked serials: one a line, `#` begins a comment. */

import { LockdConfigError } from "../api/errors.ts";
import { NotText, readText } from "../platform/bytes/text-encoding.ts";
import { readSmallFile } from "../platform/files/small-file.ts";
import { normalSerial } from "./certificate.ts";

export interface Denylist {
  readonly serials: readonly string[];
  /** Numbers of the lines that are neither a serial nor a comment; they revoke nothing. */
  readonly ignoredLines: readonly number[];
}

/** The length of the serials that lockd issues. */
export const ownSerialDigits = 16;

/** An identity such as `CN=worker#2f1c9a`, with its serial; the subject may be empty. */
const identity = /(?:(?:^|[/\s])(?!serial\s*=)[\w.]+=.*?|\/)#([\da-f]+)/.source;
const identityAtEnd = new RegExp(`${identity}$`, "is");
const identityBeforeComment = new RegExp(`${identity}(?:\\s+#.*)?$`, "is");

/**
 * A serial as people paste it: at the end of an owner or identity (`deploy #7/CN=worker#2f1c9a`),
 * bare, or as openssl prints it (`serial=2F1C9A`).
 */
export function pastedSerial(text: string): string | undefined {
  const [, ofIdentity] = identityAtEnd.exec(text.trim()) ?? [];
  return ofIdentity === undefined ? serialsInLine(text).at(-1) : normalSerial(ofIdentity);
}

/**
 * The serials in a line. `#` begins a comment, but may also be part of an owner. `2026
 * #7/CN=worker#2f1c9a` is ambiguous, so both serials are revoked rather than only the wrong one.
 */
function serialsInLine(text: string): string[] {
  const line = text.trim();
  if (line.startsWith("#")) return [];
  const entry = line.replace(/\s#.*/s, "").trim();
  const [, named] = /^[^#]*CN=.*#([^#]*)$/s.exec(entry) ?? [];
  const first = normalSerial(named ?? entry.replace(/^serial\s*=|#.*/gis, ""));
  const isWhole = first !== undefined && first.length >= ownSerialDigits;
  const isComment = named !== undefined || isWhole || /^[^#]*#\s/.test(line);
  if (first !== undefined && isComment) return [first];
  const last = normalSerial(identityBeforeComment.exec(line)?.[1] ?? "");
  return [first, last].filter((serial) => serial !== undefined);
}

export function parseDenylist(text: string): Denylist {
  const serials: string[] = [];
  const ignoredLines: number[] = [];
  for (const [at, line] of text.split(/\r\n?|\n/).entries()) {
    const found = serialsInLine(line);
    if (found.length > 0) serials.push(...found);
    else if (/^\s*[^\s#]/.test(line)) ignoredLines.push(at + 1);
  }
  return { serials, ignoredLines };
}

/** A missing file is an error: it must not pass for an empty list. @throws invalid_bundle */
export function readDenylist(file: string): Denylist {
  try {
    return parseDenylist(readText(readSmallFile(file), file));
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
