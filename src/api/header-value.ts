/** Validates the values that travel in HTTP headers. */
import { LockdConfigError } from "./errors.ts";

/** The trimmed text of a value for the header `name`. @throws LockdConfigError */
export function headerValue(name: string, value: unknown): string {
  const text = String(value).trim();
  if (/^[\x20-\x7e]*$/.test(text)) return text;
  const message = `the value for ${name.toLowerCase()} has characters that a header cannot carry`;
  throw new LockdConfigError("invalid_option", message);
}
