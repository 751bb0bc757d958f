/**
 * Buffers chunked input for a reader that needs whole tokens: bytes that the reader does not
 * consume are prepended to the next chunk.
 */
export class ChunkedInput {
  readonly #read: (bytes: Uint8Array) => number;
  /** Copies, because the caller may reuse a chunk's memory. */
  #buffered: Uint8Array[] = [];
  #length = 0;
  /** Bytes to buffer before the next read: twice the unconsumed rest, which keeps work linear. */
  #enough = 0;

  /** @param read returns the number of bytes it consumed */
  constructor(read: (bytes: Uint8Array) => number) {
    this.#read = read;
  }

  push(chunk: Uint8Array): void {
    this.#length += chunk.length;
    if (this.#length < this.#enough) {
      this.#buffered.push(Buffer.from(chunk));
      return;
    }
    const whole = this.#buffered.length === 0 ? chunk : Buffer.concat([...this.#buffered, chunk]);
    const rest = whole.subarray(this.#read(whole));
    this.#buffered = rest.length === 0 ? [] : [Buffer.from(rest)];
    this.#length = rest.length;
    this.#enough = 2 * rest.length;
  }

  /** Passes the buffered bytes to the reader, however few they are. */
  flush(): void {
    this.#enough = 0;
    this.push(Buffer.alloc(0));
  }
}
