/** Parses responses as the operation table describes them; unknown fields are ignored. */

import { LockdProtocolError } from "../../../api/errors.ts";
import { acceptedCorrelationId } from "../../../api/header-value.ts";
import {
  fromJsonBytes,
  isJsonBytes,
  isJsonObject,
  type JsonBytes,
  JsonText,
  parseJson,
} from "../../../api/json-text.ts";
import { type Field, type Fields, rowsOf } from "../../../api/operations/fields.ts";
import type { PacketForm } from "../../../api/websocket/packet-forms.ts";
import { passThroughFields } from "../../../api/websocket/protocol.ts";
import { utf8Text } from "../../../platform/bytes/buffers.ts";
import { headerDecimal, headerText, type RawResponse, type ResponseHeaders } from "../attempt.ts";
import { PacketStream } from "../websocket/packet-stream.ts";

export type Json = Readonly<Record<string, unknown>>;

/** The body of a response that must not be a stream. @throws LockdProtocolError */
export function smallBody({ body }: RawResponse): Uint8Array {
  if (body instanceof Uint8Array) return body;
  throw new LockdProtocolError(
    "protocol",
    "the response is a stream where a document was expected",
  );
}

/** Parses the bytes as one JSON object. @throws LockdProtocolError */
export function jsonObject(bytes: Uint8Array): Json {
  let value: unknown;
  try {
    value = parseJson(utf8Text(bytes), passThroughFields);
  } catch (cause) {
    throw new LockdProtocolError("protocol", "the response is not JSON", { cause });
  }
  if (isJsonObject(value)) return value;
  throw new LockdProtocolError("protocol", "the response is not a JSON object");
}

/** Parses the result in a packet; a stream is returned as it is. @throws LockdProtocolError */
export function readPacket({ response: fields, streams }: PacketForm, packet: unknown): unknown {
  if (packet instanceof PacketStream) return packet;
  if (isJsonObject(packet) && !streams) return readFields(fields, packet);
  throw new LockdProtocolError("protocol", "the response is not a JSON object");
}

/** Parses body and headers; a missing numeric header defaults to the request's value. */
export function readResponse<Response>(
  fields: Fields<Response>,
  response: RawResponse,
  request: unknown = {},
): Response {
  const value = readFields(fields, jsonObject(smallBody(response))) as Record<string, unknown>;
  for (const { name, header, field } of rowsOf(fields)) {
    if (header === undefined) continue;
    const headerValue = inHeader(response.headers, header, field, (request as Json)[name]);
    if (headerValue !== undefined || !field.optional) value[name] = headerValue;
  }
  if ("correlationId" in fields) {
    // Fall back to the header if the body has no correlation id.
    const header = acceptedCorrelationId(headerText(response.headers, "x-correlation-id"));
    value.correlationId ||= header ?? "";
  }
  return value as Response;
}

function inHeader(
  headers: ResponseHeaders,
  header: string,
  { kind, allowed, fallback }: Field<unknown>,
  sent: unknown,
): unknown {
  if (kind === "integer") {
    const own = Number(sent ?? 0);
    return headerDecimal(headers, header) ?? (Number.isSafeInteger(own) ? own : 0);
  }
  const text = headerText(headers, header);
  if (kind === "string") return text?.replace(/^"|"$/g, "");
  const isSet = allowed?.includes(text?.trim().toLowerCase() ?? "") === true;
  return kind === "true" ? isSet || fallback : isSet;
}

/** The fields of `fields` in a JSON object. @throws LockdProtocolError */
export function readFields<Type>(fields: Fields<Type>, json: Json): Type {
  const value: Record<string, unknown> = {};
  for (const { name, wire, header, field } of rowsOf(fields)) {
    if (header !== undefined) continue;
    const { within, omitEmpty, fallback, optional } = field;
    const source = within === undefined ? json : (readField(json, within, anyObject) as Json);
    const read = readField(source, wire, field);
    const result = omitEmpty && read === 0 ? fallback : read;
    if (result !== undefined || !optional) value[name] = result;
  }
  return value as Type;
}

const anyObject: Field<unknown> = { kind: "object" };

const isInteger = { wanted: "an integer up to 2^53 - 1", is: Number.isSafeInteger };
const isFlag = { wanted: "true or false", is: (value: unknown) => typeof value === "boolean" };

/** The type check for each kind of field. */
const typeChecks: Readonly<
  Record<Field<unknown>["kind"], { readonly wanted: string; is(value: unknown): boolean }>
> = {
  string: { wanted: "a text", is: (value) => typeof value === "string" },
  strings: {
    wanted: "a list of texts",
    is: (value) => Array.isArray(value) && value.every((item) => typeof item === "string"),
  },
  integer: isInteger,
  seconds: isInteger,
  decimal: isInteger,
  milliseconds: { wanted: "a number of milliseconds", is: Number.isFinite },
  boolean: isFlag,
  true: isFlag,
  object: {
    wanted: "an object",
    is: (value) => (value instanceof JsonText ? value.text.startsWith("{") : isJsonObject(value)),
  },
  any: { wanted: "anything", is: () => true },
  bytes: { wanted: "bytes", is: isJsonBytes },
  list: { wanted: "a list", is: Array.isArray },
};

function readField(json: Json, wire: string, field: Field<unknown>): unknown {
  const { kind, required, fallback, allowed, of } = field;
  const value = json[wire];
  if (value === null && field.nullable) return null;
  const isAbsent = value === undefined || value === null || (value === "" && kind === "string");
  if (isAbsent && !required) {
    if (kind === "object" && !field.optional) return of === undefined ? {} : readFields(of, {});
    return kind === "list" && !field.optional ? [] : fallback;
  }
  const { wanted, is } = typeChecks[kind];
  if (!is(value)) throw wrongType(wire, wanted, value);
  switch (kind) {
    case "string":
      if (field.accepts?.(value) === false) return fallback;
      return allowed === undefined ? value : oneOf(value as string, wire, field);
    case "strings": {
      const texts = (value as string[]).filter((text) => allowed?.includes(text) ?? true);
      return texts.length === 0 ? fallback : texts;
    }
    case "bytes":
      return fromJsonBytes(value as JsonBytes);
    case "milliseconds":
      return Math.round(value as number);
    case "true":
      return value === true || fallback;
    case "object":
      return of === undefined ? value : readFields(of, value as Json);
    case "list":
      return (value as unknown[]).map((item) => {
        if (isJsonObject(item)) return readFields(of ?? {}, item);
        throw wrongType(wire, "a list of objects", item);
      });
    default:
      return value;
  }
}

/** An unknown word is read as `fallback` if there is one, and is a protocol error otherwise. */
function oneOf(text: string, wire: string, { allowed, fallback }: Field<unknown>): unknown {
  if (allowed?.includes(text)) return text;
  if (fallback !== undefined) return fallback;
  throw new LockdProtocolError("protocol", `the response names an unknown ${wire}: ${text}`);
}

function wrongType(name: string, wanted: string, value: unknown): LockdProtocolError {
  const found = value === undefined ? "nothing" : typeof value;
  return new LockdProtocolError("protocol", `the response's ${name} is not ${wanted} but ${found}`);
}
