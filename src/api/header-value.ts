/** Validates the values that travel in HTTP headers. */
import { LockdConfigError } from "./errors.ts";

/** The trimmed text of a value for the header `name`. @throws LockdConfigError */
export function headerValue(name: string, value: unknown): string {
  const text = String(value).trim();
  if (/^[\x20-\x7e]*$/.test(text)) return text;
  const message = `the value for ${name.toLowerCase()} has characters that a header cannot carry`;
  throw new LockdConfigError("invalid_option", message);
}

const correlationIdLengthMax = 128;

const printable = /^[\x20-\x7e]+$/;

/** True for a valid correlation id: 1 to 128 printable ASCII characters after trimming. */
export function isValidCorrelationId(text: string): boolean {
  const trimmed = text.trim();
  return trimmed.length <= correlationIdLengthMax && printable.test(trimmed);
}

/** The trimmed id of a request or response; undefined if it is missing or invalid. */
export function acceptedCorrelationId(text: string | undefined): string | undefined {
  return text !== undefined && isValidCorrelationId(text) ? text.trim() : undefined;
}

/**
 * The caller's id, trimmed for sending; undefined if none was given.
 * @throws LockdConfigError if it is invalid
 */
export function callerCorrelationId(text: string | undefined): string | undefined {
  const id = acceptedCorrelationId(text);
  if (id !== undefined || text === undefined) return id;
  throw new LockdConfigError(
    "invalid_option",
    "the correlation id must be 1 to 128 printable ASCII characters",
  );
}
