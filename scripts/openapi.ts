/**
 * Writes docs/reference/openapi.json from the operation table: `npm run docs`. The descriptions are
 * the doc comments of the interfaces in src/api, read with the TypeScript compiler.
 */
import { readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { errorRegistry } from "../src/api/error-registry.ts";
import { attachmentCalls } from "../src/api/operations/attachments.ts";
import { backupCalls } from "../src/api/operations/backups.ts";
import { clusterCalls } from "../src/api/operations/cluster.ts";
import { enrolmentCalls } from "../src/api/operations/enrolment.ts";
import { type Field, rowsOf } from "../src/api/operations/fields.ts";
import { islandCalls } from "../src/api/operations/islands.ts";
import { keyCalls } from "../src/api/operations/keys.ts";
import { observationCalls } from "../src/api/operations/observation.ts";
import type { AnyOperation } from "../src/api/operations/operation.ts";
import { queryCalls } from "../src/api/operations/queries.ts";
import { deliveredState, queueCalls, receipt } from "../src/api/operations/queues.ts";
import { revocationCalls } from "../src/api/operations/revocations.ts";
import { scheduleCalls } from "../src/api/operations/schedules.ts";
import { txnCalls } from "../src/api/operations/transactions.ts";
import { Comments, type OperationTable } from "./openapi-comments.ts";
import { addExamples } from "./openapi-examples.ts";
import {
  format,
  receiptDescription,
  receivedMessage,
  sentMessage,
  withProperties,
} from "./openapi-messages.ts";

const root = path.join(import.meta.dirname, "..");
export const openApiFile = path.join(root, "docs/reference/openapi.json");

type Json = Record<string, unknown>;

interface TableWithCalls extends OperationTable {
  readonly calls: Readonly<Record<string, AnyOperation>>;
}

const tables: readonly TableWithCalls[] = [
  { table: "keyCalls", file: "keys", methods: "Lockd", calls: keyCalls },
  { table: "attachmentCalls", file: "attachments", methods: "Attachments", calls: attachmentCalls },
  { table: "queueCalls", file: "queues", methods: "Queues", calls: queueCalls },
  { table: "scheduleCalls", file: "schedules", methods: "Schedules", calls: scheduleCalls },
  { table: "queryCalls", file: "queries", methods: "Queries", calls: queryCalls },
  { table: "backupCalls", file: "backups", methods: "Backups", calls: backupCalls },
  { table: "txnCalls", file: "transactions", methods: "Transactions", calls: txnCalls },
  { table: "clusterCalls", file: "cluster", methods: "Cluster", calls: clusterCalls },
  { table: "islandCalls", file: "islands", methods: "Islands", calls: islandCalls },
  { table: "revocationCalls", file: "revocations", methods: "Revocations", calls: revocationCalls },
  { table: "enrolmentCalls", file: "enrolment", methods: "Enrolling", calls: enrolmentCalls },
  {
    table: "observationCalls",
    file: "observation",
    methods: "Observation",
    calls: observationCalls,
  },
];

const kinds: Readonly<Record<Field<unknown>["kind"], Json>> = {
  string: { type: "string" },
  strings: { type: "array", items: { type: "string" } },
  integer: { type: "integer" },
  seconds: { type: "integer" },
  decimal: { type: "integer" },
  milliseconds: { type: "integer" },
  boolean: { type: "boolean" },
  true: { const: true },
  object: { type: "object" },
  any: {},
  bytes: {
    description: 'Text, or other bytes as {"base64": "..."}.',
    oneOf: [{ type: "string" }, { type: "object", properties: { base64: { type: "string" } } }],
  },
  list: { type: "array" },
};

function valueSchema({ kind, allowed, of }: Field<unknown>): Json {
  if (of !== undefined) {
    const schema = objectSchema(rowsOf(of).filter(({ field }) => inBody(field)));
    return kind === "list" ? { type: "array", items: schema } : schema;
  }
  if (allowed === undefined) return kinds[kind];
  const known = { type: "string", enum: allowed };
  return kind === "strings" ? { type: "array", items: known } : known;
}

interface DescribedField {
  readonly wire: string;
  readonly field: Field<unknown>;
  readonly description?: string | undefined;
}

function objectSchema(rows: readonly DescribedField[]): Json {
  const properties: Record<string, Json> = {};
  for (const { wire, field, description } of rows) {
    const schema = { ...valueSchema(field), description };
    const { within } = field;
    if (within === undefined) properties[wire] = schema;
    else {
      const outer = properties[within] ?? { type: "object", properties: {} };
      properties[within] = {
        ...outer,
        properties: { ...(outer.properties as Json), [wire]: schema },
      };
    }
  }
  const requiredNames = rows
    .filter(({ field }) => field.required && !field.within)
    .map(({ wire }) => wire);
  return {
    type: "object",
    properties,
    ...(requiredNames.length === 0 ? {} : { required: requiredNames }),
  };
}

function inBody({ header, inQuery, orBody }: Field<unknown>): boolean {
  return header === undefined && (!inQuery || orBody === true);
}

/** The OpenAPI content object for a JSON schema sent with the given media type. */
function content(schema: Json, type = "application/json"): Json {
  switch (type) {
    case "application/octet-stream":
      return { [type]: {} };
    case "multipart/related": {
      const payload = { type: "string", contentMediaType: "application/octet-stream" };
      const parts = { type: "object", properties: { meta: schema, payload } };
      return { [type]: { schema: parts, encoding: { meta: { contentType: "application/json" } } } };
    }
    case "text/event-stream": {
      const data = { contentMediaType: "application/json", contentSchema: schema };
      return {
        [type]: { schema: { type: "string", description: "the data of an event", ...data } },
      };
    }
    default:
      return { [type]: { schema } };
  }
}

function operationObject(group: TableWithCalls, name: string, comments: Comments): Json {
  const operation = group.calls[name] as AnyOperation;
  const { method, requestType, responseType } = operation;
  const describedFields = (part: "request" | "response"): (DescribedField & { name: string })[] => {
    const type = comments.typeOfPart(group, name, part);
    return rowsOf(operation[part]).map((row) => ({
      ...row,
      description: comments.of(type, row.name),
    }));
  };
  const request = describedFields("request");
  const response = describedFields("response");
  const { text, codes } = comments.call(group, name);
  const bodyRows = method === undefined ? request.filter(({ field }) => inBody(field)) : [];
  const hasBody = bodyRows.length > 0 || requestType !== undefined;
  const json = bodyRows.length === 0 ? {} : objectSchema(bodyRows);
  const [summary] = text.split(/(?<=\.) /);
  const more = [text, comments.entry(group, name)].filter((one) => one !== undefined).join(" ");
  return {
    operationId: `${group.file}.${name}`,
    tags: [group.file],
    summary: summary?.replace(/\.$/, ""),
    ...(more === summary ? {} : { description: more }),
    parameters: [
      ...request.flatMap((row) => parametersOf(row, method !== undefined)),
      ...(request.some((row) => row.name.endsWith("Seconds"))
        ? [{ $ref: "#/components/parameters/ExactSeconds" }]
        : []),
      { $ref: "#/components/parameters/CorrelationId" },
    ],
    ...(hasBody
      ? {
          requestBody: {
            required: !operation.mayBeEmpty,
            content: requestContent(operation, json),
          },
        }
      : {}),
    responses: {
      200: {
        description: responseType === undefined ? "Done." : "Done; the answer may be a stream.",
        headers: headersOf(response),
        content: responseContent(name, operation, response),
      },
      ...(name === "get" ? { 204: { description: "There is no state." } } : {}),
      ...(name === "flushIndex" ? { 202: { description: "It goes on in the background." } } : {}),
      ...errorsOf(codes),
    },
  };
}

/** Whether the request may ask for JSON in place of multipart. */
function hasFormat(operation: AnyOperation): boolean {
  const { dequeue, dequeueWithState, deadLetter } = queueCalls;
  return [dequeue, dequeueWithState, deadLetter].some(({ path }) => path === operation.path);
}

function requestContent(operation: AnyOperation, json: Json): Json {
  if (hasFormat(operation)) return content(withProperties(json, { format }));
  const usual = content(json, operation.requestType);
  if (operation.path !== queueCalls.enqueue.path) return usual;
  const form = { "multipart/form-data": usual["multipart/related"] };
  return { ...content(sentMessage(json)), ...usual, ...form };
}

/** The JSON response of a call that `hasFormat`. */
function messagesSchema(part: "letter" | "message", fields: Json): Json {
  const message = receivedMessage(fields);
  if (part === "letter") return { type: "object", properties: { letter: message } };
  const ofReceipt = { ...objectSchema(rowsOf(receipt)), description: receiptDescription };
  const items = withProperties(message, { receipt: ofReceipt });
  return { type: "object", properties: { messages: { type: "array", items } } };
}

function parametersOf({ wire, field, description }: DescribedField, isAddressed: boolean): Json[] {
  const { header, orHeader, inQuery, orQuery } = field;
  const schema = valueSchema(field);
  const inAddress = isAddressed || inQuery || orQuery;
  const named = header ?? orHeader;
  const lists = field.kind === "strings" ? { style: "form", explode: false } : {};
  return [
    ...(header === undefined && inAddress
      ? [{ name: wire, in: "query", required: field.required, ...lists, schema, description }]
      : []),
    ...(named === undefined ? [] : [{ name: named, in: "header", schema, description }]),
  ];
}

function headersOf(response: readonly DescribedField[]): Json {
  const own = response.flatMap(({ field, description }) => {
    const name = field.header ?? field.orHeader;
    if (name === undefined || name === "Content-Type") return [];
    return [[name, { schema: valueSchema(field), description }]];
  });
  return {
    "X-Correlation-Id": { $ref: "#/components/headers/CorrelationId" },
    ...Object.fromEntries(own),
  };
}

function responseContent(
  name: string,
  operation: AnyOperation,
  response: readonly DescribedField[],
) {
  const { responseType } = operation;
  const state = name.endsWith("WithState") ? rowsOf(deliveredState) : [];
  const rows = [...response, ...state].filter(({ field }) => field.header === undefined);
  const schema = rows.length === 0 ? {} : objectSchema(rows);
  if (responseType === "multipart/related") {
    const part = name === "deadLetter" ? "letter" : "message";
    const parts = content({ type: "object", properties: { [part]: schema } }, responseType);
    return hasFormat(operation) ? { ...content(messagesSchema(part, schema)), ...parts } : parts;
  }
  // Keys or documents, as the request says.
  if (responseType === "application/x-ndjson")
    return { ...content(schema), ...content({}, responseType) };
  return content(schema, responseType);
}

/** The error responses for the codes that a method documents, plus the default one. */
function errorsOf(codes: readonly string[]): Json {
  const known = codes.filter((code) => Object.hasOwn(errorRegistry, code));
  const entries = known.map((code) => ({
    code,
    ...errorRegistry[code as keyof typeof errorRegistry],
  }));
  const byStatus = Map.groupBy(
    entries.filter(({ status }) => status > 0),
    ({ status }) => status,
  );
  const responses = [...byStatus].map(([status, same]) => [
    status,
    {
      description: same.map(({ code, meaning }) => `\`${code}\`: ${meaning}`).join("; "),
      content: content({ $ref: "#/components/schemas/Error" }),
    },
  ]);
  return { ...Object.fromEntries(responses), default: { $ref: "#/components/responses/Error" } };
}

function paths(): Record<string, Json> {
  const comments = new Comments(tables);
  const all: Record<string, Json> = {
    "/healthz": health("alive"),
    "/readyz": health("ready"),
    "/openapi.json": thisFile,
  };
  for (const group of tables) {
    for (const [name, { path: at, method, methods }] of Object.entries(group.calls)) {
      const verb = (method ?? methods?.[0] ?? "POST").toLowerCase();
      if (all[at]?.[verb] !== undefined) continue;
      all[at] = { ...all[at], [verb]: operationObject(group, name, comments) };
    }
  }
  return all;
}

function health(name: string): Json {
  return {
    get: {
      operationId: `health.${name}`,
      tags: ["health"],
      summary: "Answers while requests are served at all",
      responses: { 200: { description: "It does." } },
    },
  };
}

const thisFile = {
  get: {
    operationId: "server.openApi",
    tags: ["server"],
    summary: "Returns this file",
    responses: { 200: { description: "Done.", content: content({ type: "object" }) } },
  },
};

const correlationId = {
  schema: { type: "string", minLength: 1, maxLength: 128 },
  description: "names the call in logs on both sides; made by the server when it is absent",
};

/** The body of every error response. */
const errorSchema = {
  type: "object",
  required: ["error"],
  properties: {
    error: {
      type: "string",
      description: "a stable code; docs/reference/errors.md lists them all",
    },
    detail: { type: "string", description: "for people" },
    leader_endpoint: { type: "string", description: "who can do it instead" },
    current_version: { type: "integer" },
    current_etag: { type: "string" },
    retry_after_seconds: { type: "integer", description: "the same as Retry-After" },
  },
};

/** The content of docs/reference/openapi.json. */
export async function openApiText(): Promise<string> {
  const { version, license } = JSON.parse(readFileSync(path.join(root, "package.json"), "utf8"));
  const document = {
    openapi: "3.1.0",
    info: {
      title: "lockd",
      version,
      description: "Exclusive leases with fencing tokens, JSON state, attachments and queues.",
      license: { name: license, identifier: license },
    },
    servers: [{ url: "http://127.0.0.1:9341" }, { url: "https://127.0.0.1:9341" }],
    security: [{}, { bundle: [] }],
    paths: await addExamples(paths()),
    components: {
      securitySchemes: {
        bundle: {
          type: "mutualTLS",
          description:
            "A server with certificates answers 403 `namespace_forbidden` to any call that the " +
            "client's certificate does not allow; docs/operations/security.md has the rights.",
        },
      },
      schemas: { Error: errorSchema },
      parameters: {
        CorrelationId: { name: "X-Correlation-Id", in: "header", ...correlationId },
        ExactSeconds: {
          name: "X-Lockd-Exact-Seconds",
          in: "header",
          schema: { type: "string" },
          description: "Such as `ttl_seconds=1.5`, beside the same seconds rounded up in the body.",
        },
      },
      headers: { CorrelationId: correlationId },
      responses: {
        Error: {
          description: "Any other failure.",
          content: content({ $ref: "#/components/schemas/Error" }),
        },
      },
    },
  };
  return `${JSON.stringify(document, undefined, 2)}\n`;
}

if (process.argv[1] === import.meta.filename) writeFileSync(openApiFile, await openApiText());
