/**
 * Scans JSON before it is parsed. `JSON.parse` cannot be interrupted, and a few compressed bytes
 * can expand to millions of values, so the limits on depth and count are checked on the raw bytes.
 */
import type { ErrorCode } from "../api/error-registry.ts";
import { failure } from "../api/errors.ts";
import { orUndefined } from "../api/or-undefined.ts";
import * as scan from "../platform/json/scan-json.ts";
import { bodyDepthMax } from "./limits.ts";

/** Bytes of a string that are captured: enough for a namespace with every character escaped. */
const capturedBytesMax = 1024;

export interface OutlineRules {
  readonly code: ErrorCode;
  /** Limit of values and field names together. */
  readonly valuesMax: number;
  /** Limit of the nesting; default `bodyDepthMax`. */
  readonly depthMax?: number;
  /** Receives the field `namespace` of the outermost object as soon as it has been read. */
  readonly onNamespace?: (namespace: string) => void;
}

/** Checks a whole text. @throws as `JsonOutline.add` */
export function checkOutline(utf8: Uint8Array, rules: OutlineRules): void {
  // Nearly every request is too short to exceed a limit.
  if (utf8.length <= bodyDepthMax) return;
  // A message of many calls is longer, but counting its brackets is far quicker than a scan.
  const { valuesMax, depthMax = bodyDepthMax, onNamespace } = rules;
  const mayBeSkipped = utf8.length <= valuesMax && onNamespace === undefined;
  if (!mayBeSkipped || opensMoreThan(utf8, depthMax)) new JsonOutline(rules).add(utf8);
}

/** True if there are more than `max` opening brackets and braces, even inside strings. */
function opensMoreThan(utf8: Uint8Array, max: number): boolean {
  let count = 0;
  for (const byte of [scan.openBracketByte, scan.openBraceByte]) {
    for (let at = utf8.indexOf(byte); at !== -1; at = utf8.indexOf(byte, at + 1)) {
      count += 1;
      if (count > max) return true;
    }
  }
  return false;
}

/** Takes UTF-8 in chunks. Whether it is valid JSON is left to the parser. */
export class JsonOutline {
  readonly #rules: OutlineRules;
  #values = 0;
  #depth = 0;
  /**
   * The offset at which an open string resumes in the next chunk: 1 after a backslash, otherwise 0;
   * -1 outside strings.
   */
  #resumeAt = -1;
  /** The beginning of an open string that may be the name or the value of `namespace`. */
  #captured: Uint8Array | undefined;
  #isValue = false;
  #isNamespace = false;

  constructor(rules: OutlineRules) {
    this.#rules = rules;
  }

  /** @throws `code` for too great a depth or too many values; what `onNamespace` throws */
  add(bytes: Uint8Array): void {
    let at = this.#resumeAt === -1 ? 0 : this.#string(bytes, 0, this.#resumeAt);
    for (;;) {
      at = scan.tokenFrom(bytes, at, bytes.length);
      if (at >= bytes.length) return;
      const byte = bytes[at];
      at += 1;
      if (byte === scan.commaByte || byte === scan.colonByte) {
        this.#isValue = byte === scan.colonByte;
      } else if (byte === scan.closeBraceByte || byte === scan.closeBracketByte) this.#depth -= 1;
      else at = this.#value(bytes, at);
    }
  }

  /** Counts the value that begins just before `at`, and skips it unless it is a container. */
  #value(bytes: Uint8Array, at: number): number {
    const { code, valuesMax, depthMax = bodyDepthMax, onNamespace } = this.#rules;
    const first = bytes[at - 1];
    this.#values += 1;
    if (this.#values > valuesMax) {
      throw failure(code, `the JSON has more than ${valuesMax} values and field names`);
    }
    if (first === scan.quoteByte) {
      const isWanted = onNamespace && this.#depth === 1 && (!this.#isValue || this.#isNamespace);
      this.#captured = isWanted ? new Uint8Array(0) : undefined;
      return this.#string(bytes, at, at);
    }
    if (first !== scan.openBraceByte && first !== scan.openBracketByte) {
      return scan.scalarEndFrom(bytes, at, bytes.length);
    }
    this.#depth += 1;
    if (this.#depth <= depthMax) return at;
    throw failure(code, `the JSON is nested more than ${depthMax} levels deep`);
  }

  /** Returns the offset after the string, or one beyond the chunk if the string continues. */
  #string(bytes: Uint8Array, begin: number, from: number): number {
    const end = scan.closingQuoteFrom(bytes, from, bytes.length);
    this.#resumeAt = end < bytes.length ? -1 : end - bytes.length;
    if (this.#captured !== undefined) this.#capture(this.#captured, bytes.subarray(begin, end));
    return end + 1;
  }

  #capture(before: Uint8Array, bytes: Uint8Array): void {
    const captured = Buffer.concat([before, bytes.subarray(0, capturedBytesMax - before.length)]);
    this.#captured = captured;
    if (this.#resumeAt !== -1) return;
    const text = orUndefined((): string => JSON.parse(`"${captured}"`));
    if (!this.#isValue) this.#isNamespace = text === "namespace";
    else if (text !== undefined) this.#rules.onNamespace?.(text);
    // A valid body has few top-level fields, and each costs far more here than any other value.
    this.#values += fieldWeight;
  }
}

/** The number of values that a top-level field counts as while `namespace` is searched for. */
const fieldWeight = 100;
