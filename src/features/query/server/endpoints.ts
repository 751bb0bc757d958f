import { failure } from "../../../api/errors.ts";
import { isJsonObject, jsonString } from "../../../api/json-text.ts";
import { normalizeNamespace } from "../../../api/names.ts";
import { writeFields } from "../../../api/operations/fields.ts";
import { queryCalls, queryEndHeader } from "../../../api/operations/queries.ts";
import { orUndefined } from "../../../api/or-undefined.ts";
import {
  type DocumentRow,
  type IndexFlushResult,
  parseReturnMode,
  type QueryDocuments,
  type QueryEnd,
  type QueryRequest,
} from "../../../api/queries.ts";
import { jsonOf, plainRoute, routesOf } from "../../../server/endpoints/from-table.ts";
import type { Exchange } from "../../../server/http/exchange.ts";
import { nonBlank, type Query } from "../../../server/http/query-string.ts";
import { collectLongText } from "../../../server/http/request-body.ts";
import { lentChunks } from "../../../server/http/response-streams.ts";
import { checkOutline } from "../../../server/json-outline.ts";
import { checkLimits } from "../../../server/request-json.ts";
import { selectorExample, shown, startsAddress } from "../lql/selector/selector.ts";
import { selectorOfParameters } from "../lql/selector/selector-parameters.ts";
import { parseKeepingDigits } from "../platform/json/parse-keeping-digits.ts";

const trailerNames = "X-Lockd-Query-Cursor, X-Lockd-Query-Index-Seq, X-Lockd-Query-Metadata";

async function query(exchange: Exchange): Promise<void> {
  const { request, returns } = await readQuery(exchange);
  const { queries } = exchange.lockdFor(queryCalls.keys, request);
  if (returns === "documents") {
    await sendDocuments(exchange, await queries.documents(request, exchange));
    return;
  }
  const result = await queries.keys(request, exchange);
  const headers = ["X-Lockd-Query-Return", "keys", ...endFields(result).flat()];
  exchange.json(200, jsonOf(queryCalls.keys, result), headers);
}

/**
 * Headers are sent with the first row, so an earlier failure is an ordinary error response. After
 * that the router cuts the connection, so that a truncated page cannot pass for a complete one.
 */
async function sendDocuments(exchange: Exchange, documents: QueryDocuments): Promise<void> {
  const { response } = exchange;
  const rows = documents[Symbol.asyncIterator]();
  const writer = rowWriter(exchange);
  try {
    let row = await rows.next();
    const headers = ["Content-Type", "application/x-ndjson", "X-Lockd-Query-Return", "documents"];
    // HTTP/1.0 has no trailers: its clients get the rows, and then the connection closes. A
    // response to HEAD has no body for trailers to follow.
    const { httpVersion, method } = exchange.request;
    const hasEndLine = exchange.header(queryEndHeader) === "line";
    const hasTrailers = !hasEndLine && httpVersion !== "1.0" && method !== "HEAD";
    if (hasEndLine) headers.push(queryEndHeader, "line");
    if (hasTrailers) headers.push("Trailer", trailerNames);
    if (response.destroyed) return;
    response.writeHead(200, exchange.head(headers, undefined));
    for (; row.done !== true; row = await rows.next()) await writer.write(row.value);
    await writer.flush();
    const { end } = documents;
    if (end !== undefined && hasTrailers) response.addTrailers(endFields(end));
    if (end !== undefined && hasEndLine) response.end(endLine(end), "utf8");
    else response.end();
  } finally {
    writer.abandon();
    await documents.close();
  }
}

function endLine(end: QueryEnd): string {
  const fields = endFields(end).map(([name, value]) => [name.toLowerCase(), value]);
  return `${JSON.stringify({ end: Object.fromEntries(fields) })}\n`;
}

/** The non-empty end-of-page values: headers for keys, trailers for documents. */
function endFields({ cursor, indexSeq, metadata }: QueryEnd): [name: string, value: string][] {
  const fields: [name: string, value: string][] = [];
  if (cursor !== undefined) fields.push(["X-Lockd-Query-Cursor", cursor]);
  if (indexSeq !== undefined) fields.push(["X-Lockd-Query-Index-Seq", String(indexSeq)]);
  if (Object.keys(metadata).length > 0) {
    fields.push(["X-Lockd-Query-Metadata", JSON.stringify(metadata)]);
  }
  return fields;
}

function sendFlushed(exchange: Exchange, result: IndexFlushResult): void {
  const { namespace, mode, ...rest } = writeFields(queryCalls.flushIndex.response, result);
  const json = JSON.stringify({ namespace, mode, accepted: true, ...rest });
  exchange.json(mode === "async" ? 202 : 200, json, []);
}

/**
 * Limit of a query's body. Far above any real selector; with json-max as the limit, a few callers
 * could exhaust the memory.
 */
const queryBodyBytesMax = 16 * 1024 * 1024;

/** Limit of a query's values and field names: enough for the most clauses or a long `in` list. */
const queryValuesMax = 250_000;

/**
 * The request and its return mode. An unknown mode in the URL is passed on, so that the engine
 * rejects it in its usual order of checks.
 * @throws invalid_body, invalid_return, invalid_selector
 */
async function readQuery(exchange: Exchange) {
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
  // Check rights before parsing the selector: the URL may hold a megabyte of it.
  exchange.permit([{ access: "read", namespace }]);
  const request: QueryRequest = {
    namespace,
    selector: selectorOf(query, body.members),
    limit: limitOf(query.get("limit")) ?? body.limit,
    cursor: nonBlank(query.get("cursor")) ?? body.cursor,
    fields: fieldsOf(query.get("fields")) ?? body.fields,
    engine: query.get("engine"),
    refresh: query.get("refresh"),
    returnMode,
  };
  checkLimits(queryCalls.keys.request, request);
  return { request, returns: knownMode(returnMode) ?? body.returnMode };
}

function bodyOf(text: string) {
  const parsed = text.trim() === "" ? {} : objectOf(text);
  const { namespace, cursor, limit, fields, return: mode } = parsed;
  return {
    namespace: textOf("namespace", namespace),
    cursor: textOf("cursor", cursor),
    limit: integerOf("limit", limit),
    returnMode: parseReturnMode(textOf("return", mode)),
    members: parsed,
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
function selectorOf(query: Query, body: Readonly<Record<string, unknown>>): unknown {
  const parameter = nonBlank(query.get("selector"));
  if (parameter !== undefined) {
    checkOutline(Buffer.from(parameter), { code: "invalid_selector", valuesMax: queryValuesMax });
    try {
      return parseKeepingDigits(parameter);
    } catch (cause) {
      if (!(cause instanceof SyntaxError)) throw cause;
      const problem = "the selector parameter is not the JSON form of a selector";
      throw failure("invalid_selector", `${problem}: ${selectorExample}`, { cause });
    }
  }
  const selector = isEmpty(body.selector) ? selectorOfParameters(query.pairs) : body.selector;
  if (!isEmpty(selector)) return selector;
  const [ignored] = [...query.pairs, ...Object.entries(body)].find(isCondition) ?? [];
  if (ignored === undefined) return selector;
  throw failure(
    "invalid_selector",
    `a query has no field or parameter ${shown(ignored)}, and would find every key; send ` +
      `{"selector":${selectorExample}} or ?eq.field=/status&eq.value=open`,
  );
}

/** True for an unknown field or parameter that was meant to select. Others are ignored. */
function isCondition([name, value]: readonly [string, unknown]): boolean {
  if (name.startsWith("/")) return true;
  const isBlank = typeof value === "string" ? value.trim() === "" : isEmpty(value);
  // Some HTTP clients put an object into a URL as eq[field]=/status.
  const [word = ""] = name.split("[", 1);
  return !isBlank && (startsAddress(word) || /^(lql|q|query|where|filter|selectors?)$/i.test(word));
}

function isEmpty(selector: unknown): boolean {
  if (selector === undefined || selector === null) return true;
  return isJsonObject(selector) && Object.keys(selector).length === 0;
}

/** Invalid JSON is passed on as a string, which the engine rejects as not being an object. */
function fieldsOf(text: string | undefined): unknown {
  const provided = nonBlank(text);
  if (provided === undefined) return undefined;
  checkOutline(Buffer.from(provided), { code: "invalid_fields", valuesMax: queryValuesMax });
  try {
    return JSON.parse(provided);
  } catch {
    return provided;
  }
}

/** An unparsable limit is ignored. */
function limitOf(text: string | undefined): number | undefined {
  const provided = text?.trim() ?? "";
  return /^[+-]?\d{1,15}$/.test(provided) ? Number(provided) : undefined;
}

function knownMode(mode: string | undefined): "keys" | "documents" | undefined {
  if (mode === undefined) return undefined;
  return orUndefined(() => parseReturnMode(mode));
}

/** Limits for batching small rows into one write. */
const joinedRowsMax = 16;
const joinedRowsBytesMax = 64 * 1024;

const rowEnd = Buffer.from("}\n");

/**
 * Writes document rows as lines. Small rows that are found back to back are batched, large ones are
 * streamed. A row is never held back to wait for one that is not found yet.
 */
function rowWriter(exchange: Exchange) {
  let parts: Uint8Array[] = [];
  let bytes = 0;
  let rows = 0;
  let soon: NodeJS.Immediate | undefined;
  const add = (part: Uint8Array): void => {
    parts.push(part);
    bytes += part.length;
  };
  const take = (): Buffer => {
    clearImmediate(soon);
    soon = undefined;
    const joined = Buffer.concat(parts, bytes);
    parts = [];
    bytes = 0;
    rows = 0;
    return joined;
  };
  const flush = async (): Promise<void> => {
    if (parts.length > 0) await exchange.write(take());
  };
  /** Flushes when the query yields to the event loop: the next row may take long. */
  const sendMeanwhile = (): void => {
    const joined = take();
    // Backpressure is applied when the next row is written.
    if (!exchange.response.destroyed) exchange.response.write(joined);
  };
  return {
    flush,
    /** Discards the rows that were not sent. */
    abandon: (): void => void take(),
    /** Resolves when the next row may be written. */
    async write({ namespace, key, version, doc }: DocumentRow): Promise<void> {
      // Clients rely on this order of fields; namespaces need no escaping.
      const ver = version === 0 ? "" : `"ver":${version},`;
      add(Buffer.from(`{"ns":"${namespace}","key":${jsonString(key)},${ver}"doc":`));
      const isSmall = doc instanceof Uint8Array;
      if (isSmall) add(doc);
      else {
        await flush();
        for await (const chunk of lentChunks(doc)) await exchange.write(chunk);
      }
      add(rowEnd);
      rows += 1;
      if (!isSmall || rows >= joinedRowsMax || bytes >= joinedRowsBytesMax) await flush();
      else soon ??= setImmediate(sendMeanwhile);
    },
  };
}

export const queryRoutes = routesOf(queryCalls, [
  { operation: queryCalls.keys, run: query },
  plainRoute(queryCalls.flushIndex, { send: sendFlushed }),
  plainRoute(queryCalls.setNamespaceConfig, {
    // The namespace in the URL is validated first, even though one in the body overrides it.
    first: ({ query }) => void normalizeNamespace(query.get("namespace"), "default"),
  }),
]);
