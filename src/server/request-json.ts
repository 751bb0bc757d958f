/** Decodes the JSON bodies of requests as the operation table describes them. */
import { isInt64 } from "../api/decimals.ts";
import type { ErrorCode } from "../api/error-registry.ts";
import { failure, type LockdApiError } from "../api/errors.ts";
import {
  fieldTexts,
  isJsonBytes,
  isJsonObject,
  JsonText,
  parseJson,
  parsePassThrough,
} from "../api/json-text.ts";
import { type AnyFields, type Field, type Json, rowsOf } from "../api/operations/fields.ts";
import { passThroughFields } from "../api/websocket/protocol.ts";
import { forItem } from "../api/with-details.ts";
import { openBraceByte, ValueSkip } from "../platform/json/scan-json.ts";
import { listItemsMax, textLengthMax } from "./limits.ts";

export interface DecodeOptions {
  /** The error code for a bad body; default `invalid_body`. */
  readonly code?: "invalid_body" | "invalid_metadata";
  /** Ignore fields that are not in the table. */
  readonly ignoresUnknown?: boolean;
  /** For coordinators of other versions: ignore unknown fields and data after the first value. */
  readonly lenient?: boolean;
}

/**
 * Parses a body as one JSON object and returns its fields by wire name; null counts as absent.
 * @throws `code`, naming the field and the expected form
 */
export function decodeBody(text: string, fields: AnyFields, options: DecodeOptions = {}): Json {
  const { code = "invalid_body", lenient = false } = options;
  const { known, passThrough, inItems } = bodyFields(fields);
  const [value, json] = lenient ? firstValue(text, fields) : [onlyValue(text, code, inItems), text];
  if (value === null) return {};
  if (!isJsonObject(value)) throw failure(code, "the body must be one JSON object");
  let texts: ReadonlyMap<string, string> | undefined;
  const textOf = (name: string): string => {
    texts ??= fieldTexts(json);
    return texts.get(name) ?? "";
  };
  if (!lenient && suspiciousNumber.test(json)) {
    for (const [name, field] of known) {
      const parsed = value[name];
      if (typeof parsed === "number" && !isPassThrough(field))
        value[name] = asWritten(parsed, textOf(name));
    }
  }
  const checked = checkFields(value, fields, options);
  // Pass-through values belong to the caller and keep their original text.
  for (const name of passThrough)
    if (checked[name] !== undefined) checked[name] = parsePassThrough(textOf(name));
  return checked;
}

interface BodyFields {
  /** The fields allowed in the body, by wire name. */
  readonly known: ReadonlyMap<string, Field<unknown>>;
  /** The wire names of the fields whose values are passed through uninterpreted. */
  readonly passThrough: readonly string[];
  /** The same for the fields of its lists' items. */
  readonly inItems: readonly string[];
}

const tables = new WeakMap<AnyFields, BodyFields>();

/** Cached for each table. */
function bodyFields(fields: AnyFields): BodyFields {
  let table = tables.get(fields);
  if (table === undefined) {
    const rows = rowsOf(fields).filter(({ header, field: { ignored, inQuery, orBody } }) =>
      header === undefined ? !inQuery || orBody : ignored,
    );
    table = {
      known: new Map(rows.map(({ wire, field }) => [wire, field])),
      passThrough: rows.filter(({ field }) => isPassThrough(field)).map(({ wire }) => wire),
      inItems: passThroughFields.filter((name) =>
        rows.some(({ field: { of } }) => of && bodyFields(of).known.has(name)),
      ),
    };
    tables.set(fields, table);
  }
  return table;
}

/** Validates a parsed object and modifies it in place. @throws as `decodeBody` */
export function checkFields(values: Json, fields: AnyFields, options: DecodeOptions): Json {
  const { known } = bodyFields(fields);
  for (const name in values) {
    const field = known.get(name);
    const value = values[name];
    if (field === undefined) {
      if (options.ignoresUnknown || options.lenient) continue;
      const detail = `unknown field "${name.slice(0, 60)}" in the body`;
      throw failure(options.code ?? "invalid_body", detail);
    }
    if ((value === null && !field.nullable) || field.ignored) values[name] = undefined;
    else if (!isOfKind(value, field)) throw wrongValue(name, value, field, options);
    else if (field.of !== undefined) checkNested(name, value as Json | Json[], field.of, options);
  }
  return values;
}

function checkNested(name: string, value: Json | Json[], of: AnyFields, options: DecodeOptions) {
  if (!Array.isArray(value)) checkFields(value, of, options);
  else
    for (const [at, item] of value.entries())
      forItem(name, at, () => checkFields(item, of, options));
}

function isPassThrough({ kind, of }: Field<unknown>): boolean {
  return kind === "any" || (kind === "object" && of === undefined);
}

function isOfKind(value: unknown, { kind, orText }: Field<unknown>): boolean {
  if (orText && typeof value === "string") return true;
  switch (kind) {
    case "bytes":
      return isJsonBytes(value);
    case "string":
      return typeof value === "string";
    case "boolean":
    case "true":
      return typeof value === "boolean";
    case "seconds":
      return Number.isInteger(value);
    case "strings":
      return Array.isArray(value) && value.every((item) => typeof item === "string");
    case "list":
      return Array.isArray(value) && value.every(isJsonObject);
    case "object":
      return value instanceof JsonText ? value.text.startsWith("{") : isJsonObject(value);
    case "any":
      return true;
    default:
      return Number.isSafeInteger(value);
  }
}

const expectedForms: Readonly<Partial<Record<Field<unknown>["kind"], string>>> = {
  string: "a string",
  boolean: "a boolean",
  true: "a boolean",
  strings: "an array of strings",
  list: "an array of objects",
  object: "an object",
  bytes: 'a string or {"base64": "..."}',
};

function wrongValue(
  name: string,
  value: unknown,
  { kind }: Field<unknown>,
  { code = "invalid_body", lenient }: DecodeOptions,
): LockdApiError {
  const isTooLarge = value === notAnInt64 || Number.isInteger(value);
  const range = kind === "seconds" ? "-2^63 to 2^63-1" : "-(2^53-1) to 2^53-1";
  const integer = isTooLarge
    ? `an integer from ${range}`
    : "an integer literal without quotes or fraction";
  const expected = expectedForms[kind] ?? (lenient ? "an integer up to 2^53-1" : integer);
  return failure(code, `field "${name}" must be ${expected}`);
}

/**
 * Matches a possible fraction, exponent or long integer; then the number literals are checked,
 * which is slow. Only where a value can begin: the `3e` in a lease id is no exponent.
 */
const suspiciousNumber = /[:,[]\s*-?(?:\d+[.eE]|\d{16})/;

/** Stands for a number that was not written as an integer literal. */
const notAnInteger = Symbol("not an integer literal");

/** Stands for an integer of more than 64 bits. */
const notAnInt64 = Symbol("more than 64 bits");

function onlyValue(text: string, code: ErrorCode, passThrough: readonly string[]): unknown {
  try {
    return parseJson(text, passThrough);
  } catch (error) {
    if (text.trim() === "") throw failure(code, "the body is empty; send one JSON object");
    const reason = error instanceof Error ? error.message : String(error);
    throw failure(code, `the body is not one JSON value: ${reason.slice(0, 200)}`);
  }
}

/** `5.0` and `1e1` parse to integers but are not integer literals. */
function asWritten(value: number, literal: string): unknown {
  if (!/^-?\d+$/.test(literal)) return notAnInteger;
  return Number.isSafeInteger(value) || isInt64(literal) ? value : notAnInt64;
}

/** The value that the text starts with, and its own text. */
function firstValue(text: string, fields: AnyFields): [value: unknown, json: string] {
  if (text.trim() === "") {
    const [first] = rowsOf(fields);
    throw failure("invalid_body", `the body is empty; send {"${first?.wire}": "..."}`);
  }
  const json = firstObject(text) ?? text;
  try {
    return [JSON.parse(json), json];
  } catch (cause) {
    throw failure("invalid_body", "the body does not start with one JSON object", { cause });
  }
}

/** The text up to the end of the object at its start; undefined if there is none. */
function firstObject(text: string): string | undefined {
  if (!text.trimStart().startsWith("{")) return undefined;
  const bytes = Buffer.from(text);
  const skip = new ValueSkip();
  skip.start(openBraceByte);
  const end = skip.run(bytes, bytes.indexOf(openBraceByte) + 1, bytes.length);
  return end < bytes.length ? bytes.toString("utf8", 0, end) : text;
}

/** The engine's error codes for these fields, so that a very long name gets the usual code. */
const codes: ReadonlyMap<string, ErrorCode> = new Map([
  ["namespace", "invalid_namespace"],
  ["key", "invalid_key"],
  ["queue", "invalid_queue"],
] as const);

/**
 * Checks the lengths in a request that was read from HTTP or a WebSocket packet, and returns it.
 * @throws invalid_body, or the code of a name, for a text or a list that is too long
 */
export function checkLimits<Request>(fields: object, request: Request): Request {
  for (const { name, wire, field } of rowsOf(fields)) {
    const value = (request as Json)[name];
    if (value === undefined || field.ownLimit || field.kind === "any") continue;
    if (!Array.isArray(value)) checkItem(wire, value, field.of);
    else if (value.length <= listItemsMax)
      for (const item of value) checkItem(wire, item, field.of);
    else throw failure("invalid_body", `field "${wire}" has more than ${listItemsMax} items`);
  }
  return request;
}

function checkItem(wire: string, value: unknown, of: AnyFields | undefined): void {
  if (of !== undefined) checkLimits(of, value);
  else if (typeof value === "string" && value.length > textLengthMax) {
    const detail = `field "${wire}" is far too long: over ${textLengthMax} characters`;
    throw failure(codes.get(wire) ?? "invalid_body", detail);
  }
}
