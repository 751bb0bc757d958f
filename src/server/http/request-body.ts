/** Reads request bodies, whole or as streams, within their size limits. */

import { type Access, anyNamespace } from "../../api/access.ts";
import type { ErrorCode } from "../../api/error-registry.ts";
import { failure } from "../../api/errors.ts";
import type { BodyIn } from "../../api/lockd.ts";
import { freeBytes, utf8Text } from "../../platform/bytes/buffers.ts";
import { limitSize } from "../../platform/bytes/chunks.ts";
import { NotText, readText, readTextChunks, toUtf8 } from "../../platform/bytes/text-encoding.ts";
import { checkOutline, JsonOutline, type OutlineRules } from "../json-outline.ts";
import { bodyBytesMaxDefault, bodyValuesMax, collectedBodyBytesMax } from "../limits.ts";
import { BodyReservation } from "./body-budgets.ts";
import { codingOf, decompress } from "./content-coding.ts";
import { ClientGone, type Exchange } from "./exchange.ts";
import { type HttpRequest, hasNoBody } from "./messages.ts";
import { nonBlank } from "./query-string.ts";
import { RequestChunks } from "./request-chunks.ts";

/** The Content-Length; undefined for a body of unknown length. */
function contentLength(request: HttpRequest): number | undefined {
  const header = request.headers["content-length"];
  return header === undefined ? undefined : Number(header);
}

/** The whole body. @throws `code` beyond `bytesMax`; rejects if the client disconnects */
function collect(exchange: Exchange, bytesMax: number, code: ErrorCode): Promise<Uint8Array> {
  const { request } = exchange;
  if (hasNoBody(request)) return Promise.resolve(new Uint8Array(0));
  const coding = codingOf(request);
  if (coding !== undefined) return collectAll(decompress(exchange, coding), bytesMax, code);
  const length = contentLength(request);
  if (length === undefined) return gather(request, bytesMax, code);
  if (length > bytesMax) return Promise.reject(tooLarge(bytesMax, code));
  return exchange.endOfTurn().then(() => {
    if (request.destroyed) throw request.errored ?? new ClientGone();
    // Most bodies have arrived by now, and need no listeners.
    if (!request.complete || request.readableLength !== length) {
      return gather(request, bytesMax, code);
    }
    const body: Buffer = request.read(length);
    // A second read reaches the end of the stream, which makes the request emit "end".
    request.read();
    return body;
  });
}

async function collectAll(chunks: AsyncIterable<Uint8Array>, bytesMax: number, code: ErrorCode) {
  const limited = limitSize(chunks, bytesMax, () => tooLarge(bytesMax, code));
  return Buffer.concat(await Array.fromAsync(limited));
}

function tooLarge(bytesMax: number, code: ErrorCode): Error {
  return failure(code, `the body is larger than ${bytesMax} bytes`);
}

/** Collects a body that is still arriving. */
function gather(request: HttpRequest, bytesMax: number, code: ErrorCode): Promise<Uint8Array> {
  return new Promise((resolve, reject) => {
    const parts: Buffer[] = [];
    let size = 0;
    // Remove the listeners when done: the request may wait for hours and would retain the chunks.
    const stopListening = (): void => {
      request.off("data", take);
      request.off("end", end);
      request.off("error", reject);
    };
    const take = (chunk: Buffer): void => {
      size += chunk.length;
      if (size > bytesMax) {
        stopListening();
        request.resume();
        reject(tooLarge(bytesMax, code));
        return;
      }
      parts.push(chunk);
    };
    const end = (): void => {
      stopListening();
      const [only] = parts;
      resolve(parts.length === 1 && only !== undefined ? only : join(parts));
    };
    request.on("data", take);
    request.on("end", end);
    request.on("error", reject);
  });
}

function join(parts: readonly Buffer[]): Buffer {
  const whole = Buffer.concat(parts);
  for (const part of parts) freeBytes(part);
  return whole;
}

/** A JSON body as text. @throws `code` */
export async function collectText(
  exchange: Exchange,
  bytesMax: number,
  code: ErrorCode,
): Promise<string> {
  return bodyText(await collect(exchange, bytesMax, code), code);
}

/** @throws `code` */
export function bodyText(bytes: Uint8Array, code: ErrorCode): string {
  try {
    const utf8 = toUtf8(bytes, "the body");
    checkOutline(utf8, { code, valuesMax: bodyValuesMax });
    return readText(utf8, "the body");
  } catch (error) {
    throw asRefusal(error, code);
  }
}

function asRefusal(error: unknown, code: ErrorCode): unknown {
  return error instanceof NotText ? failure(code, error.message) : error;
}

interface LongBodyRules extends Pick<OutlineRules, "valuesMax"> {
  readonly bytesMax: number;
  /** The code for a body beyond `bytesMax`. */
  readonly tooLargeCode: ErrorCode;
  /** The access that the call needs in its namespace. */
  readonly access: Access;
  /** Throws if the URL or headers already make the call invalid. Called only above 1 MiB. */
  readonly checkHead?: () => void;
}

/**
 * The unchanged text of a JSON body that may be long, in a call whose URL overrides the body's
 * `namespace`. Rights, depth and count are checked as early as the bytes allow.
 * @throws invalid_body, overloaded, `tooLargeCode`, and what a missing right throws
 */
export async function collectLongText(exchange: Exchange, rules: LongBodyRules): Promise<string> {
  const { request, query } = exchange;
  const { bytesMax, tooLargeCode, valuesMax, access } = rules;
  let isPermitted = false;
  const permit = (namespace: string | undefined): void => {
    exchange.permit([{ access, namespace }]);
    isPermitted = true;
  };
  const inUrl = nonBlank(query.get("namespace"));
  if (inUrl !== undefined) permit(inUrl);
  const length = contentLength(request) ?? 0;
  const coding = codingOf(request);
  if (length > bytesMax && coding === undefined) throw tooLarge(bytesMax, tooLargeCode);
  const isShort = length > 0 && length <= collectedBodyBytesMax && coding === undefined;
  if (isShort || hasNoBody(request)) {
    return bodyText(await collect(exchange, bytesMax, tooLargeCode), "invalid_body");
  }
  if (!isPermitted) exchange.permit([{ access, namespace: anyNamespace }]);
  // A missing right is reported first, and the namespace may be in the body's first bytes.
  if (length > bodyBytesMaxDefault && (isPermitted || !exchange.caller)) rules.checkHead?.();
  const code = "invalid_body";
  const outline = new JsonOutline({
    code,
    valuesMax,
    ...(!isPermitted && { onNamespace: permit }),
  });
  const source = coding === undefined ? new RequestChunks(request) : decompress(exchange, coding);
  const parts: Uint8Array[] = [];
  let size = 0;
  let held: BodyReservation | undefined;
  try {
    const limited = limitSize(source, bytesMax, () => tooLarge(bytesMax, tooLargeCode));
    for await (const chunk of readTextChunks(limited, "the body")) {
      outline.add(chunk);
      size += chunk.length;
      if (Math.max(length, size) > bodyBytesMaxDefault) rules.checkHead?.();
      if (size > collectedBodyBytesMax) held = (held ?? new BodyReservation(exchange)).growTo(size);
      parts.push(chunk);
    }
    if (!isPermitted) permit(undefined);
    return utf8Text(Buffer.concat(parts));
  } catch (error) {
    throw asRefusal(error, code);
  }
}

/**
 * The body of a state or an attachment: small ones whole, others as a stream whose chunks are valid
 * until the next one is requested.
 */
export async function stateBody(exchange: Exchange): Promise<BodyIn> {
  const { request } = exchange;
  const length = contentLength(request);
  if (hasNoBody(request)) return new Uint8Array(0);
  const coding = codingOf(request);
  if (coding !== undefined) return decompress(exchange, coding);
  if (length !== undefined && length <= collectedBodyBytesMax) {
    return collect(exchange, collectedBodyBytesMax, "invalid_body");
  }
  return new RequestChunks(request);
}

/** The chunks of a body of any length; fails if the client disconnects. */
export function bodyChunks(exchange: Exchange): AsyncIterator<Uint8Array> {
  const { request } = exchange;
  const length = contentLength(request);
  const coding = codingOf(request);
  if (coding !== undefined) return decompress(exchange, coding);
  if (length !== undefined && length <= collectedBodyBytesMax) return wholeBody(exchange);
  return new RequestChunks(request);
}

/** A short body in one piece: cheaper than a stream of its own. */
async function* wholeBody(exchange: Exchange): AsyncGenerator<Uint8Array> {
  yield await collect(exchange, collectedBodyBytesMax, "invalid_body");
}
