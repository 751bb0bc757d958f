/** The last error of a message, in the form in which it is stored. */
import { LockdError } from "./errors.ts";
import { causeAfterStatement, crashCause, withoutStatement } from "./failure-causes.ts";
import { mapStrings, parsePassThrough, plainJson, printJson } from "./json-text.ts";

/** Limit of a last error as JSON: it is part of a record that is written often. */
const lastErrorBytesMax = 16 * 1024;

/** Strings in a longer error are cut to the first of these lengths that makes it fit. */
const textLengths = [8_192, 4_096, 2_048, 1_024, 256, 64];

/** Length of the summary that replaces an error which is still too long after that. */
const summaryLength = 2_048;

/** Characters of a message before its causes, which must still fit into the line of a list. */
const headLengthMax = 80;

/** The message of any thrown value, and its code if it is a `LockdError`. */
export function errorInfo(error: unknown): { readonly message: string; readonly code?: string } {
  try {
    const message = String(error instanceof Error ? error.message : error);
    return error instanceof LockdError ? { message, code: error.code } : { message };
  } catch {
    return { message: "an error that cannot be written as text" };
  }
}

/**
 * Converts any error to a form that fits a message. If a nack were rejected for its size, the
 * message would be redelivered for ever, so long strings are truncated and marked as such.
 */
export function lastErrorOf(value: unknown): unknown {
  if (value === undefined || value === null) return undefined;
  let error: unknown;
  let text: string | undefined;
  try {
    error = value instanceof Error ? errorInfo(value) : value;
    text = printJson(error);
  } catch {
    // The value is circular, is nested too deeply, or throws when serialized.
  }
  if (text === undefined) {
    error = errorInfo(value);
    text = printJson(error);
  }
  if (isShort(text)) return error;
  for (const length of textLengths) {
    const shorter = mapStrings(text, (one) => cutText(one, length));
    if (isShort(shorter)) return parsePassThrough(shorter);
  }
  return { message: cutText(text, summaryLength) };
}

/** A message's last error on one line, unwrapping the objects that lockd's CLI and SDK store. */
export function reasonText(value: unknown): string {
  const error = plainJson(value);
  if (typeof error !== "object" || error === null) return oneLine(error);
  const { reason, previous, detail, message, causes, stderr } = error as Record<string, unknown>;
  const inner = previous ?? detail ?? message;
  if (inner === undefined) return oneLine(reason ?? error);
  // A command's exit status says little, so its crash or the last line of its stderr follows.
  const printed = typeof stderr === "string" ? stderr.trimEnd() : undefined;
  const below = causes ?? (printed && [crashCause(printed) ?? printed.split("\n").at(-1)]);
  const text = withCauses(reasonText(inner), below, headLengthMax);
  return reason === undefined ? text : `${oneLine(reason)}: ${text}`;
}

/**
 * Appends the causes that the message does not quote already, as many wrapping errors do. An SQL
 * statement is left out if its cause is known: it is long, and differs from job to job.
 * @param lengthMax characters of a message that causes follow
 */
export function withCauses(message: string, causes: unknown, lengthMax: number): string {
  const text = causeAfterStatement(message) ?? message;
  if (!Array.isArray(causes) || causes.length === 0) return text;
  const own = withoutStatement(text);
  let added = "";
  for (const whole of causes.map(oneLine)) {
    const cause = causeAfterStatement(whole) ?? withoutStatement(whole);
    if (!own.includes(cause) && !added.includes(cause)) added += added ? `; ${cause}` : cause;
  }
  if (own === "" || added === "") return own + added;
  return `${own.length > lengthMax ? `${beginningOf(own, lengthMax - 1)}…` : own}: ${added}`;
}

function oneLine(value: unknown): string {
  if (value === undefined || value === null) return "-";
  const text = typeof value === "string" ? value : JSON.stringify(value);
  return text.replace(/\s+/g, " ").trim();
}

/**
 * Why a message failed: its consumer's error, or else why lockd made it a dead letter.
 * @example causeText(lastError) // fetch failed: certificate has expired
 */
export function causeText(value: unknown): string {
  const error = plainJson(value) as { readonly previous?: unknown } | null | undefined;
  return reasonText(error?.previous ?? error);
}

/** Truncates to `length` characters and appends a note if anything was cut. */
function cutText(text: string, length: number): string {
  if (text.length <= length) return text;
  return `${beginningOf(text, length)}… (cut from ${text.length} characters)`;
}

/** The first `length` characters, or one fewer if that would split a surrogate pair. */
export function beginningOf(text: string, length: number): string {
  const last = text.charCodeAt(length - 1);
  return text.slice(0, last >= 0xd800 && last < 0xdc00 ? length - 1 : length);
}

/** True if a last error with this JSON is stored as it is. */
export function isShort(text: string): boolean {
  return Buffer.byteLength(text) <= lastErrorBytesMax;
}
