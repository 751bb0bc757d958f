/**
 * Messages as plain JSON, beside the multipart forms. As in `lockd enqueue --jsonl`, a string in
 * `payload` is text, any other value is JSON, and `payload_base64` holds bytes.
 */
import { isUtf8 } from "node:buffer";
import { failure, LockdApiError } from "../../api/errors.ts";
import {
  fieldTexts,
  fromJsonBytes,
  isJsonBytes,
  JsonText,
  printJson,
} from "../../api/json-text.ts";
import type { BodyOut } from "../../api/lockd.ts";
import * as is from "../../api/operations/fields.ts";
import type { Operation } from "../../api/operations/operation.ts";
import { queueCalls } from "../../api/operations/queues.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import type { EnqueueRequest } from "../../api/queues.ts";
import { base64Chunks, readAll } from "../../platform/bytes/chunks.ts";
import { parseHeaderValue } from "../../platform/multipart/part-headers.ts";
import type { Exchange } from "../http/exchange.ts";
import { collectText } from "../http/request-body.ts";
import { checkedChunks } from "../http/response-streams.ts";
import { JsonOutline } from "../json-outline.ts";
import { bodyBytesMaxDefault } from "../limits.ts";
import { bodyReader, requestReader } from "./from-table.ts";

/** A larger payload is streamed as base64, so that the server never holds it whole. */
export const plainPayloadBytesMax = 1024 * 1024;

/** Deeper JSON is sent as text. Some parsers stop at 64 levels, and would fail on the response. */
const payloadDepthMax = 60;

const payloadFields = {
  payload: is.anything,
  payloadBase64: { ...is.optionalText, ownLimit: true },
} as const;

/** Unlike in the `meta` part, unknown fields are refused: the Go client never sends this form. */
const readEnqueue = bodyReader<
  EnqueueRequest & { payload: unknown; payloadBase64: string | undefined }
>({
  ...queueCalls.enqueue,
  request: { ...queueCalls.enqueue.request, ...payloadFields },
});

/** @throws invalid_body */
export async function readJsonEnqueue(exchange: Exchange) {
  const text = await collectText(exchange, bodyBytesMaxDefault, "invalid_body").catch(
    (error: unknown) => {
      if (!(error instanceof LockdApiError) || error.code !== "invalid_body") throw error;
      throw failure("invalid_body", `${error.detail}; a multipart enqueue takes any payload`);
    },
  );
  const { payload, payloadBase64: base64, ...request } = readEnqueue(text, exchange);
  if (base64 !== undefined) {
    if (payload !== undefined) throw invalid('"payload" and "payload_base64" exclude each other');
    if (isJsonBytes({ base64 })) return { request, payload: fromJsonBytes({ base64 }) };
    throw invalid('field "payload_base64" must be base64 with padding and without line breaks');
  }
  if (typeof payload === "string") {
    if (payload.isWellFormed()) return { request, payload: Buffer.from(payload) };
    throw invalid('field "payload" has half a surrogate pair, which UTF-8 cannot hold');
  }
  // The text as it was sent. This also finds `null`, which other fields treat as absent.
  const json = fieldTexts(text, { keepsSpace: true }).get("payload");
  if (json === undefined) throw invalid('send "payload" (JSON or a string) or "payload_base64"');
  const payloadContentType = request.payloadContentType || "application/json";
  return { request: { ...request, payloadContentType }, payload: Buffer.from(json) };
}

function invalid(detail: string): Error {
  return failure("invalid_body", detail);
}

/**
 * Reads a request that may choose the format of its response. `Accept` cannot do that: HTTP
 * libraries send `application/json` by default, also for programs that expect multipart.
 * @throws invalid_body
 */
export function formatReader<Request>(
  operation: Operation<Request, never> | Operation<Request, unknown>,
) {
  const fields = { ...operation.request, format: is.optionalText };
  const read = requestReader({ ...operation, request: fields } as Operation<unknown, never>);
  return async (exchange: Exchange) => {
    const { format = "multipart", ...request } = (await read(exchange)) as is.Json;
    if (format !== "json" && format !== "multipart") {
      throw invalid('field "format" must be json or multipart');
    }
    return { request: request as Request, isJson: format === "json" };
  };
}

interface PayloadSource {
  readonly payload: BodyOut;
  readonly payloadBytes: number;
  readonly payloadContentType: string;
}

/** Writes a JSON response that holds messages, one at a time and as fast as the client reads. */
export class JsonMessageWriter {
  readonly #exchange: Exchange;
  readonly #opening: string;
  readonly #closing: string;

  /** `around` is the response's text before the first message and after the last. */
  constructor(exchange: Exchange, around: readonly [opening: string, closing: string]) {
    this.#exchange = exchange;
    [this.#opening, this.#closing] = around;
  }

  /**
   * Writes one object with these fields and the payload, which it closes.
   * @throws ClientGone, or what the payload's source throws; the response cannot be completed then
   */
  async write(fields: is.Json, source: PayloadSource): Promise<void> {
    const { payload, payloadBytes, payloadContentType } = source;
    try {
      const chunks = checkedChunks(payload, payloadBytes);
      const bytes = payloadBytes <= plainPayloadBytesMax ? await readAll(chunks) : undefined;
      if (bytes !== undefined) {
        await this.#begin(printJson({ ...fields, ...payloadField(bytes, payloadContentType) }));
        return;
      }
      await this.#begin(`${printJson(fields).slice(0, -1)},"payload_base64":"`);
      for await (const chunk of base64Chunks(chunks)) await this.#exchange.write(chunk);
      await this.#exchange.write(Buffer.from('"}'));
    } finally {
      if (!(payload instanceof Uint8Array)) await payload.close();
    }
  }

  end(): void {
    const { response } = this.#exchange;
    if (!response.destroyed) response.end(`${this.#closing}\n`, "latin1");
  }

  /** Writes the start of a message, after the response's headers or a comma. */
  #begin(text: string): Promise<void> {
    const exchange = this.#exchange;
    const { response } = exchange;
    const before = response.headersSent ? "," : this.#opening;
    if (!response.headersSent && !response.destroyed) {
      response.writeHead(200, exchange.head(["Content-Type", "application/json"], undefined));
    }
    return exchange.write(Buffer.from(before + text));
  }
}

function payloadField(bytes: Uint8Array, contentType: string): is.Json {
  if (!isUtf8(bytes)) return { payload_base64: Buffer.from(bytes).toString("base64") };
  const text = Buffer.from(bytes).toString();
  const isJsonType = /[/+]json$/.test(parseHeaderValue(contentType)?.main ?? "");
  return { payload: (isJsonType && orUndefined(() => embedded(bytes, text))) || text };
}

/**
 * The payload as a value of the response, if any parser can read it there.
 * @throws if it is not JSON, or too deep
 */
function embedded(bytes: Uint8Array, text: string): JsonText | undefined {
  const rules = { code: "invalid_body", valuesMax: Infinity, depthMax: payloadDepthMax } as const;
  new JsonOutline(rules).add(bytes);
  // A string in the response means text, so a JSON string keeps its quotes.
  if (typeof JSON.parse(text) === "string") return undefined;
  const json = new JsonText(text);
  // Half a surrogate pair would be replaced.
  return printJson(json) === text ? json : undefined;
}
