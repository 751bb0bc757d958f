/** Helpers for streams of bytes. */

/** All bytes of a stream in one piece. Each chunk is copied, as a source may reuse its buffer. */
export async function readAll(source: AsyncIterable<Uint8Array>): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of source) chunks.push(Buffer.from(chunk));
  return Buffer.concat(chunks);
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
