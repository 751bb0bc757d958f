/** The bytes of a state, payload or attachment, in one piece or as a stream. */

/** Input bytes. A stream is read once. */
export type BodyIn = Uint8Array | AsyncIterable<Uint8Array>;

/** Output bytes: a buffer if small, otherwise a stream that must be read or closed. */
export type BodyOut = Uint8Array | BodyOutStream;

export interface BodyOutStream extends AsyncIterable<Uint8Array> {
  /** Releases the source without reading the rest; idempotent. */
  close(): Promise<void>;
}

/** A body that can be read again from its start, so that a request may be repeated. */
export interface ReplayableBody extends AsyncIterable<Uint8Array> {
  readonly replayable: true;
  /** The size in bytes, if known; sent as Content-Length. */
  readonly size: number | undefined;
}

/** True for bodies that may be iterated more than once. */
export function isReplayable(body: BodyIn): body is Uint8Array | ReplayableBody {
  if (body instanceof Uint8Array) return true;
  return "replayable" in body && body.replayable === true;
}

/** The chunks of a body, whether it came in one piece or as a stream. */
export async function* chunksOf(body: BodyIn): AsyncGenerator<Uint8Array> {
  if (!(body instanceof Uint8Array)) yield* body;
  else if (body.length > 0) yield body;
}

/** The first `bytesMax` bytes of a body, which is closed; the rest is never read. */
export async function beginningOfBody(
  body: BodyOut | ReplayableBody,
  bytesMax: number,
): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of chunksOf(body)) {
    chunks.push(Buffer.from(chunk.subarray(0, bytesMax - bytes)));
    bytes += chunk.length;
    if (bytes >= bytesMax) break;
  }
  if ("close" in body) await body.close();
  return Buffer.concat(chunks);
}
