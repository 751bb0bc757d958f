/**
 * Buffers chunked input for a reader that needs whole tokens: bytes that the reader does not
 * consume are prepended to the next chunk.
 */
export class CutInput {
  readonly #read: (bytes: Uint8Array) => number;
  /** Copies, because the caller may reuse a chunk's memory. */
  #kept: Uint8Array[] = [];
  #length = 0;
  /** Bytes to buffer before the next read: twice the unconsumed rest, which keeps work linear. */
  #enough = 0;

  /** @param read returns the number of bytes it consumed */
  constructor(read: (bytes: Uint8Array) => number) {
    this.#read = read;
  }

  push(piece: Uint8Array): void {
    this.#length += piece.length;
    if (this.#length < this.#enough) {
      this.#kept.push(Buffer.from(piece));
      return;
    }
    const whole = this.#kept.length === 0 ? piece : Buffer.concat([...this.#kept, piece]);
    const rest = whole.subarray(this.#read(whole));
    this.#kept = rest.length === 0 ? [] : [Buffer.from(rest)];
    this.#length = rest.length;
    this.#enough = 2 * rest.length;
  }

  /** Passes the buffered bytes to the reader, however few they are. */
  flush(): void {
    this.#enough = 0;
    this.push(Buffer.alloc(0));
  }
}
