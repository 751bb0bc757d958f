/** Parses a query request from its URL and body. */

import { failure } from "../../api/errors.ts";
import { isJsonObject } from "../../api/json-text.ts";
import { queryCalls } from "../../api/operations/queries.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import { parseReturnMode, type QueryRequest } from "../../api/queries.ts";
import { parseKeepingDigits } from "../../lql/json/parse-keeping-digits.ts";
import { selectorOfParameters } from "../../lql/selector/selector-parameters.ts";
import type { Exchange } from "../exchange.ts";
import { withinLimits } from "../field-limits.ts";
import { checkOutline } from "../json-outline.ts";
import { nonBlank, type Query } from "../query-string.ts";
import { collectLongText } from "../request-body.ts";

/**
 * Limit of a query's body. Far above any real selector; with json-max as the limit, a few callers
 * could exhaust the memory.
 */
const queryBodyBytesMax = 16 * 1024 * 1024;

/** Limit of its values and member names: room for the most clauses, or for a long `in` list. */
const queryValuesMax = 250_000;

/**
 * The request and its return mode. An unknown mode in the URL is passed on, so that the engine
 * rejects it in its usual order of checks.
 * @throws invalid_body, invalid_return, invalid_selector
 */
export async function askedQuery(exchange: Exchange) {
  const { query } = exchange;
  const text = await collectLongText(exchange, {
    bytesMax: queryBodyBytesMax,
    tooLargeCode: "invalid_body",
    valuesMax: queryValuesMax,
    access: "read",
  });
  const body = bodyOf(text);
  const returnMode = nonBlank(query.get("return"));
  const namespace = nonBlank(query.get("namespace")) ?? body.namespace;
  // The URL may hold a megabyte of selector.
  exchange.permit([{ access: "read", namespace }]);
  const request: QueryRequest = {
    namespace,
    selector: selectorOf(query, body.selector),
    limit: limitOf(query.get("limit")) ?? body.limit,
    cursor: nonBlank(query.get("cursor")) ?? body.cursor,
    fields: fieldsOf(query.get("fields")) ?? body.fields,
    engine: query.get("engine"),
    refresh: query.get("refresh"),
    returnMode,
  };
  withinLimits(queryCalls.keys.request, request);
  return { request, returns: knownMode(returnMode) ?? body.returnMode };
}

function bodyOf(text: string) {
  const members = text.trim() === "" ? {} : objectOf(text);
  const { namespace, cursor, limit, selector, fields, return: mode } = members;
  return {
    namespace: textOf("namespace", namespace),
    cursor: textOf("cursor", cursor),
    limit: integerOf("limit", limit),
    returnMode: parseReturnMode(textOf("return", mode)),
    selector: selector ?? undefined,
    fields: fields ?? undefined,
  };
}

function objectOf(text: string): Readonly<Record<string, unknown>> {
  let value: unknown;
  try {
    value = parseKeepingDigits(text);
  } catch (cause) {
    if (!(cause instanceof SyntaxError)) throw cause;
    throw failure("invalid_body", "the body is not one JSON value", { cause });
  }
  if (value === null) return {};
  if (isJsonObject(value)) return value;
  throw failure("invalid_body", "the body must be one JSON object");
}

function textOf(name: string, value: unknown): string | undefined {
  if (value === undefined || value === null) return undefined;
  if (typeof value === "string") return nonBlank(value);
  throw failure("invalid_body", `field "${name}" must be a string`);
}

function integerOf(name: string, value: unknown): number | undefined {
  if (value === undefined || value === null) return undefined;
  if (typeof value === "number" && Number.isSafeInteger(value)) return value;
  throw failure("invalid_body", `field "${name}" must be an integer literal`);
}

/** The `selector` parameter, else the body's selector, else one built from other parameters. */
function selectorOf(query: Query, selector: unknown): unknown {
  const parameter = nonBlank(query.get("selector"));
  if (parameter !== undefined) {
    checkOutline(Buffer.from(parameter), { code: "invalid_selector", valuesMax: queryValuesMax });
    try {
      return parseKeepingDigits(parameter);
    } catch (cause) {
      if (!(cause instanceof SyntaxError)) throw cause;
      const form = '{"eq":{"field":"/status","value":"open"}}';
      const detail = `the selector parameter is not the JSON form of a selector: ${form}`;
      throw failure("invalid_selector", detail, { cause });
    }
  }
  return isEmpty(selector) ? selectorOfParameters(query.pairs) : selector;
}

function isEmpty(selector: unknown): boolean {
  if (selector === undefined || selector === null) return true;
  return isJsonObject(selector) && Object.keys(selector).length === 0;
}

/** Invalid JSON is passed on as a string, which the engine rejects as not being an object. */
function fieldsOf(text: string | undefined): unknown {
  const given = nonBlank(text);
  if (given === undefined) return undefined;
  checkOutline(Buffer.from(given), { code: "invalid_fields", valuesMax: queryValuesMax });
  try {
    return JSON.parse(given);
  } catch {
    return given;
  }
}

/** An unparsable limit is ignored. */
function limitOf(text: string | undefined): number | undefined {
  const given = text?.trim() ?? "";
  return /^[+-]?\d{1,15}$/.test(given) ? Number(given) : undefined;
}

function knownMode(mode: string | undefined): "keys" | "documents" | undefined {
  if (mode === undefined) return undefined;
  return orUndefined(() => parseReturnMode(mode));
}
