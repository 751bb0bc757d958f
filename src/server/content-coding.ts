/** Request bodies that come compressed. */
import { pipeline } from "node:stream";
import { failure } from "../api/errors.ts";
import type { HttpRequest } from "./http-messages.ts";
import { RequestChunks } from "./request-chunks.ts";

const unpackers = {
  gzip: "createGunzip",
  "x-gzip": "createGunzip",
  deflate: "createInflate",
  br: "createBrotliDecompress",
} as const;

type Coding = keyof typeof unpackers;

/** Undefined for a body that is not compressed. @throws unsupported_encoding */
export function codingOf({ headers }: HttpRequest): Coding | undefined {
  const { "content-encoding": content, "transfer-encoding": transfer } = headers;
  // Node takes the chunks apart, and would hand on the rest of `gzip, chunked` as it is.
  if (transfer?.includes(",")) throw unsupportedEncoding("Transfer-Encoding", transfer);
  if (content === undefined) return undefined;
  const coding = content.trim().toLowerCase();
  if (coding === "" || coding === "identity") return undefined;
  if (Object.hasOwn(unpackers, coding)) return coding as Coding;
  throw unsupportedEncoding("Content-Encoding", content);
}

export function unsupportedEncoding(header: string, value: string): Error {
  return failure("unsupported_encoding", `${header} "${value.slice(0, 60)}" is not supported`);
}

/**
 * Unpacks only as far as the reader has come, so that its limit stops a body that swells.
 * @throws invalid_body; what `RequestChunks` throws
 */
export async function* unpacked(request: HttpRequest, coding: Coding): AsyncGenerator<Uint8Array> {
  const source = new RequestChunks(request);
  const unpacker = process.getBuiltinModule("node:zlib")[unpackers[coding]]();
  let broken: unknown;
  async function* copies(): AsyncGenerator<Buffer> {
    try {
      for await (const chunk of source) yield Buffer.from(chunk);
    } catch (error) {
      if (!unpacker.destroyed) broken = error;
      throw error;
    }
  }
  pipeline(copies(), unpacker, () => {});
  // The checksum comes last, and a reader may stop before the end: the last chunk waits for it.
  let last: Buffer | undefined;
  try {
    for await (const chunk of unpacker) {
      if (last !== undefined) yield last;
      last = chunk;
    }
  } catch (error) {
    const detail = `the body is not valid ${coding}: ${(error as Error).message}`;
    throw broken ?? failure("invalid_body", detail);
  } finally {
    await source.return();
  }
  if (last !== undefined) yield last;
}
