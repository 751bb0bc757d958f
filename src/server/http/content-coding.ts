/** Decompresses request bodies. */
import { pipeline } from "node:stream";
import { failure } from "../../api/errors.ts";
import { acquireDecoder } from "./body-budgets.ts";
import type { Exchange } from "./exchange.ts";
import { type HttpRequest, hasNoBody } from "./messages.ts";
import { RequestChunks } from "./request-chunks.ts";

const decompressors = {
  gzip: "createGunzip",
  "x-gzip": "createGunzip",
  deflate: "createInflate",
  br: "createBrotliDecompress",
} as const;

/**
 * Protects against decompression bombs. Attachments and payloads have no size limit, and a proxy's
 * limit counts compressed bytes, so a kilobyte of Brotli could fill the store. Beyond `freeBytes`,
 * a body may expand only by `factorMax`.
 */
const expansion = { freeBytes: 128 * 1024 * 1024, factorMax: 100 };

/** Large, because each decompressed chunk costs a trip through the thread pool. */
const chunkSize = 128 * 1024;

type Coding = keyof typeof decompressors;

/** Undefined for a body that is not compressed. @throws unsupported_encoding */
export function codingOf(request: HttpRequest): Coding | undefined {
  const { "content-encoding": content, "transfer-encoding": transfer } = request.headers;
  // Given `gzip, chunked`, Node would decode the chunks and pass the gzip data on unchanged.
  if (transfer?.includes(",")) throw unsupportedEncoding("Transfer-Encoding", transfer);
  if (content === undefined || isPlainCoding(content) || hasNoBody(request)) return undefined;
  const coding = content.trim().toLowerCase();
  if (Object.hasOwn(decompressors, coding)) return coding as Coding;
  throw unsupportedEncoding("Content-Encoding", content);
}

/** Many clients put the character set into `Content-Encoding`, or say that there is none. */
export function isPlainCoding(coding: string): boolean {
  return /^(identity|none|binary|[78]bit|utf-?8|(us-)?ascii|iso-8859-1|)$/i.test(coding.trim());
}

export function unsupportedEncoding(header: string, value: string): Error {
  return failure("unsupported_encoding", `${header} "${value.slice(0, 60)}" is not supported`);
}

/**
 * Decompresses on demand, so that the reader's size limit applies to the expanded body.
 * @throws invalid_body; what `RequestChunks` throws
 */
export async function* decompress(exchange: Exchange, coding: Coding): AsyncGenerator<Uint8Array> {
  const releaseDecoder = coding === "br" ? await acquireDecoder(exchange) : undefined;
  const source = new RequestChunks(exchange.request);
  const decompressor = process.getBuiltinModule("node:zlib")[decompressors[coding]]({ chunkSize });
  let broken: unknown;
  let compressedBytes = 0;
  let bytes = 0;
  async function* copies(): AsyncGenerator<Buffer> {
    try {
      for await (const chunk of source) {
        compressedBytes += chunk.length;
        yield Buffer.from(chunk);
      }
    } catch (error) {
      if (!decompressor.destroyed) broken = error;
      throw error;
    }
  }
  pipeline(copies(), decompressor, () => {});
  // A reader may stop after the last chunk, so hold that back until the checksum is verified.
  let last: Buffer | undefined;
  try {
    for await (const chunk of decompressor) {
      bytes += chunk.length;
      if (bytes > expansion.freeBytes && bytes > compressedBytes * expansion.factorMax) {
        const detail = `the body unpacks to over ${expansion.factorMax} times its size`;
        broken = failure("invalid_body", `${detail}; send it uncompressed`);
        throw broken;
      }
      if (last !== undefined) yield last;
      last = chunk;
    }
  } catch (error) {
    const detail = `the body is not valid ${coding}: ${(error as Error).message}`;
    throw broken ?? failure("invalid_body", detail);
  } finally {
    releaseDecoder?.();
    await source.return();
  }
  if (last !== undefined) yield last;
}
