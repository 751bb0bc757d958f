/** Request parsers, response writers and whole routes, derived from the operation table. */
import { hash } from "node:crypto";
import { failure } from "../../api/errors.ts";
import { exactHeader, joinExact } from "../../api/exact-seconds.ts";
import { fromJsonBytes, isJsonObject, type JsonBytes, printJson } from "../../api/json-text.ts";
import {
  type AnyFields,
  type Field,
  type FieldRow,
  type Fields,
  type Json,
  rowsOf,
  writeFields,
} from "../../api/operations/fields.ts";
import type {
  AnyOperation,
  AnyPlainOperation,
  Operation,
  PlainOperation,
} from "../../api/operations/operation.ts";
import type { PacketForm } from "../../api/websocket/packet-forms.ts";
import { forItem } from "../../api/with-details.ts";
import type { Exchange } from "../http/exchange.ts";
import type { Query } from "../http/query-string.ts";
import { collectText } from "../http/request-body.ts";
import { bodyBytesMaxDefault } from "../limits.ts";
import { checkFields, checkLimits, type DecodeOptions, decodeBody } from "../request-json.ts";
import type { Route } from "./route.ts";

/** Optional hooks of a plain route. */
interface RouteHooks<Result> {
  /** Runs before any of the request is read. */
  readonly first?: (exchange: Exchange) => void;
  /** Runs between reading the request and calling the engine. */
  readonly before?: () => Promise<unknown>;
  /** A retry with the same `X-Idempotency-Key` gets the cached first response. */
  readonly once?: boolean;
  /** Replaces `sendResult`. */
  readonly send?: (exchange: Exchange, result: Result) => void;
}

/** The routes of a table, in order: those in `handWritten`, and derived ones for the rest. */
export function routesOf(
  operations: Readonly<Record<string, AnyOperation | AnyPlainOperation>>,
  handWritten: readonly Route[] = [],
): readonly Route[] {
  return [...new Set(Object.values(operations))].map((operation) => {
    const route = handWritten.find((one) => one.operation === operation);
    if (route !== undefined) return route;
    if (!("run" in operation)) throw new RangeError(`${operation.name} has no handler`);
    return plainRoute(operation as unknown as PlainOperation<unknown, unknown>);
  });
}

/** The route of a call whose request and response are both JSON. */
export function plainRoute<Request, Result>(
  operation: PlainOperation<Request, Result>,
  { first, before, once, send }: RouteHooks<Result> = {},
): Route {
  const read = requestReader(operation);
  const cache = new ResponseCache<Result>();
  return {
    operation: operation as unknown as AnyOperation,
    run: async (exchange) => {
      first?.(exchange);
      const request = await read(exchange);
      const lockd = exchange.lockdFor(operation, request);
      await before?.();
      const key = once ? exchange.header("x-idempotency-key") : undefined;
      const run = () => operation.run(lockd, request, exchange);
      const result = await cache.getOrRun(key, request, run);
      if (send === undefined) sendResult(exchange, operation, result);
      else send(exchange, result);
    },
  };
}

/** Sends a result as JSON, and those of its fields that are headers. */
export function sendResult<Result>(
  exchange: Exchange,
  { response, noNewline }: Pick<Operation<never, Result>, "response" | "noNewline">,
  result: Result,
): void {
  exchange.result = result;
  const json = writeFields(response, result);
  if (typeof json.correlation_id === "string") exchange.responseCorrelationId = json.correlation_id;
  exchange.json(200, printJson(json) + (noNewline ? "" : "\n"), headersOf(response, result));
}

/** The JSON form of a result, for endpoints that write their headers by hand. */
export function jsonOf<Result>(
  { response }: Pick<Operation<never, Result>, "response">,
  result: Result,
): string {
  return printJson(writeFields(response, result));
}

/** The headers that are part of a result: a flat list of names and values. */
export function headersOf<Result>(fields: Fields<Result>, result: Partial<Result>): string[] {
  const headers: string[] = [];
  for (const { name, field } of rowsOf(fields)) {
    const header = field.header ?? field.orHeader;
    if (header === undefined) continue;
    const value = (result as Json)[name];
    if (value !== undefined && !(field.omitEmpty && value === 0)) {
      headers.push(header, String(value));
    }
  }
  return headers;
}

/** Reads a request from its query string and headers. */
export function readHead<Request>(
  operation: Pick<Operation<Request, never>, "request">,
  exchange: Exchange,
): Request {
  const request: Json = {};
  for (const row of rowsOf(operation.request)) {
    const { name, header } = row;
    request[name] = header === undefined ? parameter(exchange.query, row) : headerOf(exchange, row);
  }
  return checkLimits(operation.request, request as Request);
}

/** The header's value; undefined if the field has `allowed` and the value is not among them. */
function headerOf(
  exchange: Exchange,
  { header = "", field: { allowed } }: FieldRow,
): string | undefined {
  const text = exchange.header(header);
  return allowed === undefined || allowed.includes(text ?? "") ? text : undefined;
}

/** Reads the requests of a call, from body, URL and headers. @throws invalid_body */
export function requestReader<Request>(
  operation: Operation<Request, never> | Operation<Request, unknown>,
): (exchange: Exchange) => Promise<Request> {
  const { method, bodyBytesMax = bodyBytesMaxDefault } = operation;
  const read = bodyReader(operation);
  return async (exchange) => {
    if (method === undefined) {
      return read(await collectText(exchange, bodyBytesMax, "invalid_body"), exchange);
    }
    exchange.request.resume();
    return readHead(operation, exchange);
  };
}

function parameter(query: Query, { wire, field: { kind } }: FieldRow): unknown {
  if (kind === "boolean") return query.flag(wire);
  const text = query.get(wire);
  if (kind === "strings") return text === undefined ? undefined : listOfText(text);
  if (kind !== "integer") return text;
  return text === undefined || text.trim() === "" ? undefined : Number(text);
}

function listOfText(text: string): string[] {
  return text.split(",").filter((one) => one.trim() !== "");
}

/** Parses a request from JSON text, the query string and headers. @throws invalid_body */
export function bodyReader<Request>(
  operation: Operation<Request, never> | Operation<Request, unknown>,
  options: DecodeOptions = { lenient: operation.lenient === true },
): (text: string, exchange: Exchange) => Request {
  const fields = operation.request as AnyFields;
  const rows = rowsOf(fields);
  return (text, exchange) => {
    const isEmpty = operation.mayBeEmpty === true && text.trim() === "";
    const body = isEmpty ? {} : decodeBody(text, fields, options);
    const request: Json = {};
    for (const row of rows) request[row.name] = fieldValue(row, body, exchange);
    checkLimits(fields, request);
    return joinExact(fields, request, exchange.header(exactHeader)) as Request;
  };
}

function fieldValue(row: FieldRow, body: Readonly<Json>, exchange: Exchange): unknown {
  const { wire, header, field } = row;
  const { orQuery, inQuery, of } = field;
  if (header !== undefined) return headerOf(exchange, row);
  const value = body[wire];
  if (field.headerOnly) return value ?? headerFlag(exchange, field);
  if (orQuery && isBlank(value)) return exchange.query.get(wire);
  if (inQuery) {
    const inUrl = exchange.query.get(wire);
    return isBlank(inUrl) ? value : inUrl;
  }
  return of === undefined ? value : fromWireNames(value, of, wire);
}

/** Reads a request from the arguments of a WebSocket packet. @throws invalid_body */
export function requestOfPacket(
  { request: fields, operation, inContext }: PacketForm,
  args: unknown,
  optional?: unknown,
): Json {
  if (!isJsonObject(args)) throw failure("invalid_body", "the arguments must be one JSON object");
  if (isJsonObject(optional)) {
    for (const name of inContext) if (name in optional) args[name] = optional[name];
  }
  checkFields(args, fields, operation);
  const request: Json = {};
  for (const { name, wire, field } of rowsOf(fields)) {
    const value = args[wire];
    if (field.kind === "bytes") request[name] = fromJsonBytes((value ?? "") as JsonBytes);
    else if (field.kind === "strings" && typeof value === "string") {
      request[name] = listOfText(value);
    } else request[name] = field.of === undefined ? value : fromWireNames(value, field.of, wire);
  }
  return checkLimits(fields, request);
}

function isBlank(value: unknown): boolean {
  return typeof value !== "string" || value.trim() === "";
}

/** Reads a flag from its header; undefined if that is missing. @throws invalid_body */
export function headerFlag(exchange: Exchange, { orHeader = "" }: Field<unknown>) {
  const text = exchange.header(orHeader.toLowerCase())?.toLowerCase() ?? "";
  if (text === "") return undefined;
  if (text === "true" || text === "false") return text === "true";
  throw failure("invalid_body", `the header ${orHeader} must be true or false`);
}

/** Converts the wire names in nested objects to the API's names. @throws invalid_body */
function fromWireNames(value: unknown, fields: AnyFields, within: string): unknown {
  if (value === undefined) return undefined;
  if (Array.isArray(value)) {
    return value.map((item, at) => forItem(within, at, () => fromWireNames(item, fields, within)));
  }
  const object: Json = {};
  for (const row of rowsOf(fields)) object[row.name] = nestedValue(value as Json, row, within);
  return object;
}

/** Reads a nested field. The engine reports missing top-level fields, but not nested ones. */
function nestedValue(object: Json, { wire, field }: FieldRow, within: string): unknown {
  const { kind, required, optional, fallback, allowed, of } = field;
  const value = object[wire];
  const name = `${within}.${wire}`;
  if (value === undefined) {
    if (kind === "list") return [];
    if (!required && (of === undefined || optional)) return fallback;
    throw failure("invalid_body", `field "${name}" is missing`);
  }
  if (kind === "bytes") return fromJsonBytes(value as JsonBytes);
  if (kind === "string" && allowed?.includes(value as string) === false) {
    throw failure("invalid_body", `field "${name}" must be ${allowed.join(" or ")}`);
  }
  return of === undefined ? value : fromWireNames(value, of, name);
}

/** Cached responses for each operation; about 4 MB. */
const responsesMax = 10_000;

/**
 * Caches the responses to ack, nack and extend for a retry with the same idempotency key. The
 * message itself cannot show that the first attempt succeeded: another consumer may have deleted it
 * or leased it again. The cache is in memory, so after a restart a retry fails like any stale call.
 */
class ResponseCache<Result> {
  readonly #responses = new Map<string, Promise<Result>>();

  /** Calls `run` unless the same request with this key has succeeded or is still running. */
  getOrRun(key: string | undefined, request: unknown, run: () => Promise<Result>): Promise<Result> {
    if (!key) return run();
    const id = hash("sha256", printJson([key, request]), "base64");
    const result = this.#responses.get(id)?.catch(run) ?? run();
    this.#responses.set(id, result);
    result.catch(() => this.#responses.get(id) === result && this.#responses.delete(id));
    if (this.#responses.size > responsesMax)
      this.#responses.delete(this.#responses.keys().next().value ?? "");
    return result;
  }
}
