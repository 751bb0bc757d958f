/** Parses numbers, flags and etags, which callers send as values or as header text. */

import type { Decimal } from "./call.ts";
import type { ErrorCode } from "./error-registry.ts";
import { failure } from "./errors.ts";

const decimalPattern = /^[+-]?\d{1,19}$/;
const int64Max = 2n ** 63n - 1n;
const int64Min = -(2n ** 63n);

/**
 * The number in `raw`, or undefined when it is absent or blank. Values beyond 2^53 are legal 64-bit
 * integers but lockd never issues one, so their rounded form is good enough for comparisons.
 * @throws `code` when it is not a signed 64-bit decimal
 */
export function parseDecimal(
  raw: Decimal | undefined,
  code: ErrorCode,
  what: string,
): number | undefined {
  if (raw === undefined) return undefined;
  if (typeof raw === "number") {
    if (Number.isInteger(raw)) return raw;
    throw failure(code, `${what} must be an integer, not ${raw}`);
  }
  // Without a server, the bigint of an untyped program arrives as it is.
  const text = String(raw).trim();
  if (text === "") return undefined;
  if (decimalPattern.test(text)) {
    const value = Number(text);
    if (Number.isSafeInteger(value)) return value;
    if (isInt64(text)) return value;
  }
  throw failure(code, `${what} must be a decimal integer, not "${text.slice(0, 40)}"`);
}

/** True for a decimal integer that fits into 64 signed bits. */
export function isInt64(text: string): boolean {
  if (!decimalPattern.test(text)) return false;
  const exact = BigInt(text);
  return exact <= int64Max && exact >= int64Min;
}

const trueTexts = new Set(["1", "t", "T", "TRUE", "true", "True"]);
const falseTexts = new Set(["0", "f", "F", "FALSE", "false", "False"]);

/** @throws invalid_metadata */
export function parseQueryHidden(raw: boolean | string | undefined): boolean | undefined {
  if (raw === undefined || typeof raw === "boolean") return raw;
  const text = raw.trim();
  if (text === "") return undefined;
  if (trueTexts.has(text)) return true;
  if (falseTexts.has(text)) return false;
  throw failure(
    "invalid_metadata",
    `query_hidden must be true or false, not "${text.slice(0, 40)}"`,
  );
}

/** The etag condition without white space and quotes; undefined when blank. */
export function parseEtag(raw: string | undefined): string | undefined {
  if (raw === undefined) return undefined;
  // A pattern that is anchored at the end would take quadratic time.
  return /[^\s"](?:.*[^\s"])?/s.exec(raw)?.[0];
}
