const nothing: Buffer = Buffer.alloc(0);

/** Reads pieces of given lengths from a source whose chunks have any length and may be reused. */
export class FixedReads {
  readonly #source: AsyncIterator<Uint8Array>;
  #rest: Buffer = nothing;
  /** Holds a piece that spans chunks. */
  #joined: Buffer = nothing;

  constructor(source: AsyncIterable<Uint8Array>) {
    this.#source = source[Symbol.asyncIterator]();
  }

  /** The next `length` bytes, fewer only at the end of the source; valid until the next call. */
  async take(length: number): Promise<Buffer> {
    if (this.#rest.length >= length) return this.#cut(length);
    let filled = 0;
    for (;;) {
      const piece = this.#cut(length - filled);
      const needed = filled + piece.length;
      // Grow with the bytes that arrive, because the requested length may come from corrupt data.
      if (needed > this.#joined.length) this.#grow(filled, Math.min(length, 2 * needed));
      filled += piece.copy(this.#joined, filled);
      if (filled === length) break;
      // The source may free its last chunk now, and an empty view of it would be unusable.
      this.#rest = nothing;
      const { done, value } = await this.#source.next();
      if (done === true) break;
      this.#rest = Buffer.from(value.buffer, value.byteOffset, value.length);
    }
    return this.#joined.subarray(0, filled);
  }

  async close(): Promise<void> {
    await this.#source.return?.();
  }

  #cut(length: number): Buffer {
    const piece = this.#rest.subarray(0, length);
    this.#rest = this.#rest.subarray(piece.length);
    return piece;
  }

  #grow(filled: number, length: number): void {
    const larger = Buffer.allocUnsafe(length);
    this.#joined.copy(larger, 0, 0, filled);
    this.#joined = larger;
  }
}
