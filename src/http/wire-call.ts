/** Calls as they go over the wire, written as the operation table describes them. */
import { LockdConfigError } from "../api/errors.ts";
import { printJson } from "../api/json-text.ts";
import { type Row, rowsOf, written } from "../api/operations/fields.ts";
import type { Operation } from "../api/operations/operation.ts";
import type { ExchangeLimits, OutgoingRequest } from "./exchange.ts";
import { OutgoingBody } from "./outgoing-body.ts";

/** A call as it goes over the wire, whichever endpoint takes it. */
export interface WireCall
  extends Pick<OutgoingRequest, "method" | "path" | "headers">,
    Pick<ExchangeLimits, "collectBytesMax" | "mayStream"> {
  /** The verb, for messages. */
  readonly operation: string;
  readonly body: OutgoingBody | undefined;
  /** True when the same request may simply be sent again after an unknown outcome. */
  readonly repeatable: boolean;
  /** True when it can change something, so that a lost answer leaves the outcome unknown. */
  readonly changes: boolean;
  /** Milliseconds for one try; undefined for no limit. */
  readonly tryLimitMs: number | undefined;
}

/** Additions to, and overrides of, the operation table for one call. */
export interface CallDetails extends Partial<Omit<WireCall, "body">> {
  /** Added to the headers of the request. */
  readonly headers?: string[];
  /** Bytes in place of the request's JSON. */
  readonly body?: OutgoingBody | undefined;
  /** The type of `body`, if the table does not give it. */
  readonly contentType?: string;
}

/** States up to this size are read whole; longer ones are streamed. */
export const collectedStateBytesMax = 64 * 1024;

/** Default limit of a JSON response; ordinary ones are far below it. */
export const jsonAnswerBytesMax = 1024 * 1024;

const jsonType = "application/json";

/** The wire form of a request; members are not validated. */
export function wireCall<Request>(
  operation: Operation<Request, never> | Operation<Request, unknown>,
  request: Request,
  given: CallDetails = {},
): WireCall {
  const { name, verb = name, method = "POST", changes, repeatable } = operation;
  const { contentType = operation.sends ?? jsonType, headers: more = [], ...details } = given;
  const { headers, query, json } = spread(operation, request);
  const body = given.body ?? (json && new OutgoingBody(Buffer.from(printJson(json))));
  if (body !== undefined) {
    if (contentType === jsonType) headers.unshift("content-type", jsonType);
    else headers.push("content-type", contentType);
    if (body.size !== undefined) headers.push("content-length", String(body.size));
  }
  headers.push(...more);
  return {
    operation: verb,
    method,
    path: operation.path + query,
    headers,
    changes,
    repeatable: repeatable?.(request) ?? true,
    tryLimitMs: undefined,
    collectBytesMax: operation.answerBytesMax ?? jsonAnswerBytesMax,
    mayStream: false,
    ...details,
    body,
  };
}

/** Distributes the members of a request over headers, query string and JSON body. */
function spread<Request>(
  { method, request: fields }: Pick<Operation<Request, never>, "method" | "request">,
  request: Request,
) {
  const headers: string[] = [];
  let query = "";
  let json: Record<string, unknown> | undefined;
  for (const row of rowsOf(fields)) {
    const { name, wire, header, field } = row;
    const value = (request as Record<string, unknown>)[name];
    if (header !== undefined) {
      addHeader(headers, header, headerValue(row, value));
      continue;
    }
    const member = written(field, value);
    if (method !== undefined || field.inQuery) {
      query += parameter(query, wire, member ?? field.absent);
      continue;
    }
    json ??= {};
    // A flag that is given as text can be sent only in a header, not in the JSON.
    const inHeader = typeof member === "string" || field.headerOnly === true;
    if (field.orHeader !== undefined && inHeader) addHeader(headers, field.orHeader, member);
    json[wire] = field.kind === "boolean" && inHeader ? undefined : member;
  }
  return { headers, query, json };
}

/** A flag with `words` is sent as its first word if true, and omitted otherwise. */
function headerValue({ field: { kind, words } }: Row, value: unknown): unknown {
  if (kind !== "boolean" || words === undefined) return value;
  return value === true ? words[0] : undefined;
}

/** Adds a header unless its value is absent or blank; servers treat both alike. */
function addHeader(headers: string[], name: string, value: unknown): void {
  if (value === undefined) return;
  const text = String(value).trim();
  if (text === "") return;
  if (!/^[\x20-\x7e]+$/.test(text)) {
    const message = `the value for ${name} has characters that a header cannot carry`;
    throw new LockdConfigError("invalid_option", message);
  }
  headers.push(name.toLowerCase(), text);
}

/** Characters that need no escaping in a query; nearly every key consists of these. */
const plainText = /^[A-Za-z0-9._/-]*$/;

/** `?name=value` or `&name=value`; empty if the value is absent or false. */
function parameter(before: string, name: string, value: unknown): string {
  if (value === undefined || value === false) return "";
  const text = value === true ? "1" : String(value);
  const escaped = plainText.test(text)
    ? text
    : new URLSearchParams([["", text]]).toString().slice(1);
  return `${before === "" ? "?" : "&"}${name}=${escaped}`;
}
