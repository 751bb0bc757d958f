/** Helpers for streams of bytes. */
import { freeBytes } from "./buffers.ts";

/** All bytes of a stream in one piece. Each chunk is copied, as a source may reuse its buffer. */
export async function readAll(source: AsyncIterable<Uint8Array>): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of source) chunks.push(Buffer.from(chunk));
  const whole = Buffer.concat(chunks);
  chunks.forEach(freeBytes);
  return whole;
}

/** Passes chunks through, and throws `tooLarge()` at the first that goes beyond `bytesMax`. */
export async function* limitSize(
  source: AsyncIterable<Uint8Array>,
  bytesMax: number,
  tooLarge: () => Error,
): AsyncGenerator<Uint8Array> {
  let bytes = 0;
  for await (const chunk of source) {
    bytes += chunk.length;
    if (bytes > bytesMax) throw tooLarge();
    yield chunk;
  }
}

const sliceBytes = 64 * 1024;

/** A body in chunks of at most 64 KiB, for a conversion that may multiply their size. */
export async function* slicesOf(body: Uint8Array | AsyncIterable<Uint8Array>) {
  for await (const chunk of body instanceof Uint8Array ? [body] : body) {
    for (let at = 0; at < chunk.length; at += sliceBytes) yield chunk.subarray(at, at + sliceBytes);
  }
}

/** A stream in one piece if it has at most `bytesMax` bytes, else still as a stream. */
export async function wholeUpTo(source: AsyncGenerator<Uint8Array>, bytesMax: number) {
  const head: Uint8Array[] = [];
  for (let bytes = 0; bytes <= bytesMax;) {
    const { done, value } = await source.next();
    if (done) return Buffer.concat(head);
    head.push(Buffer.from(value));
    bytes += value.length;
  }
  return (async function* () {
    try {
      yield* head.splice(0);
      yield* source;
    } finally {
      await source.return(undefined);
    }
  })();
}

/**
 * Passes chunks through. The signal is checked when a chunk arrives, so it does not interrupt a
 * source that has stalled. @throws the signal's reason
 */
export async function* abortableChunks(
  source: AsyncIterable<Uint8Array>,
  signal: AbortSignal | undefined,
): AsyncGenerator<Uint8Array> {
  for await (const chunk of source) {
    signal?.throwIfAborted();
    yield chunk;
  }
}

/** The base64 text of a stream, in ASCII. */
export async function* base64Chunks(source: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  let rest = Buffer.alloc(0);
  for await (const chunk of source) {
    const bytes = rest.length === 0 ? Buffer.from(chunk) : Buffer.concat([rest, chunk]);
    const whole = bytes.length - (bytes.length % 3);
    if (whole > 0) yield Buffer.from(bytes.subarray(0, whole).toString("base64"), "latin1");
    rest = Buffer.from(bytes.subarray(whole));
  }
  if (rest.length > 0) yield Buffer.from(rest.toString("base64"), "latin1");
}
