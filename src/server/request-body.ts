import type { ErrorCode } from "../api/error-registry.ts";
import { failure } from "../api/errors.ts";
import type { BodyIn } from "../api/lockd.ts";
import { freeBytes } from "../bytes/free-bytes.ts";
import { lenientText, NotText, readText } from "../bytes/text-encoding.ts";
import { codingOf, unpacked } from "./content-coding.ts";
import { ClientGone, type Exchange } from "./exchange.ts";
import { type HttpRequest, hasNoBody } from "./http-messages.ts";
import { collectedBodyBytesMax } from "./limits.ts";
import { RequestChunks } from "./request-chunks.ts";

/** The announced length; undefined for a body that ends when the client says so. */
function announcedLength(request: HttpRequest): number | undefined {
  const header = request.headers["content-length"];
  return header === undefined ? undefined : Number(header);
}

/**
 * The whole body.
 * @throws `code` beyond `bytesMax`; rejects when the client breaks off
 */
function collect(exchange: Exchange, bytesMax: number, code: ErrorCode): Promise<Uint8Array> {
  const { request } = exchange;
  if (hasNoBody(request)) return Promise.resolve(new Uint8Array(0));
  const coding = codingOf(request);
  if (coding !== undefined) return collectAll(unpacked(request, coding), bytesMax, code);
  const length = announcedLength(request);
  if (length === undefined) return gather(request, bytesMax, code);
  if (length > bytesMax) return Promise.reject(tooLarge(bytesMax, code));
  return exchange.endOfTurn().then(() => {
    if (request.destroyed) throw request.errored ?? new ClientGone();
    // Most bodies have arrived by now, and need no listeners.
    if (!request.complete || request.readableLength !== length) {
      return gather(request, bytesMax, code);
    }
    const body: Buffer = request.read(length);
    // Finds the end, and so lets the request emit it.
    request.read();
    return body;
  });
}

async function collectAll(chunks: AsyncIterable<Uint8Array>, bytesMax: number, code: ErrorCode) {
  const parts: Uint8Array[] = [];
  let size = 0;
  for await (const chunk of chunks) {
    size += chunk.length;
    if (size > bytesMax) throw tooLarge(bytesMax, code);
    parts.push(chunk);
  }
  return Buffer.concat(parts, size);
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

/**
 * The body as text. A release or a nack must not fail for a garbled byte in a remark, so only
 * `isExact` refuses what is not Unicode: for text that is stored or searched for.
 */
export async function collectText(
  exchange: Exchange,
  bytesMax: number,
  code: ErrorCode,
  { isExact = false } = {},
): Promise<string> {
  return bodyText(await collect(exchange, bytesMax, code), code, isExact);
}

/** See {@link collectText}. @throws `code` */
export function bodyText(bytes: Uint8Array, code: ErrorCode, isExact: boolean): string {
  try {
    return (isExact ? readText : lenientText)(bytes, "the body");
  } catch (error) {
    throw error instanceof NotText ? failure(code, error.message) : error;
  }
}

/**
 * The body of a state or an attachment: small ones whole, others as a stream whose chunks are
 * valid until the next one is asked for.
 */
export async function stateBody(exchange: Exchange): Promise<BodyIn> {
  const { request } = exchange;
  const length = announcedLength(request);
  if (hasNoBody(request)) return new Uint8Array(0);
  const coding = codingOf(request);
  if (coding !== undefined) return unpacked(request, coding);
  if (length !== undefined && length <= collectedBodyBytesMax) {
    return collect(exchange, collectedBodyBytesMax, "invalid_body");
  }
  return new RequestChunks(request);
}

/** The body as it comes, however long; fails when the client breaks off. */
export function bodyChunks(exchange: Exchange): AsyncIterator<Uint8Array> {
  const { request } = exchange;
  const length = announcedLength(request);
  const coding = codingOf(request);
  if (coding !== undefined) return unpacked(request, coding);
  if (length !== undefined && length <= collectedBodyBytesMax) return wholeBody(exchange);
  return new RequestChunks(request);
}

/** A short body in one piece: cheaper than a stream of its own. */
async function* wholeBody(exchange: Exchange): AsyncGenerator<Uint8Array> {
  yield await collect(exchange, collectedBodyBytesMax, "invalid_body");
}
