/** Smaller buffers may share Node's pool, and are not worth freeing. */
const freedBytesMin = 4096;

/**
 * Frees a buffer's memory at once. Nothing may use the bytes afterwards, not even a call in
 * progress. A view of a larger buffer is left alone.
 *
 * V8 collects buffers only after about 64 MiB have accumulated, so a server that streams a long
 * body would otherwise grow by that much.
 *
 * @example freeBytes(chunk); // all of it was copied
 */
export function freeBytes({ buffer, length }: Uint8Array): void {
  if (length < freedBytesMin || buffer.byteLength !== length) return;
  // Transferring to a zero-length buffer is the only way to free the memory explicitly.
  if (buffer instanceof ArrayBuffer) buffer.transfer(0);
}
