import { failure } from "../../../../api/errors.ts";
import type { BuiltValue, FileValue } from "./built-value.ts";

/** Runs up to this size are copied into a shared block; longer ones are emitted without copying. */
const batchedBytesMax = 4 * 1024;

/** Largest size of such a block. */
const outputBlockBytes = 64 * 1024;

/** Half the bytes of the first block. */
const firstBlockBytes = 256;

/** Output of a pass: bytes, or a placeholder for a file's content. */
export type OutputPart = Uint8Array | FileValue;

/**
 * Collects the output of a pass. Long runs of the input are emitted as views of it; short pieces
 * are coalesced so that the consumer is not called for every comma.
 */
export class PassOutput {
  readonly #bytesMax: number;
  #bytes = 0;
  /** Encoded long values, cached because a wildcard may write them many times. */
  readonly #long = new Map<string, Buffer>();
  #parts: OutputPart[] = [];
  #block: Buffer | undefined;
  #from = 0;
  #to = 0;

  /** The write methods throw document_too_large once the output exceeds `bytesMax`. */
  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** Appends source[from, to). */
  copy(source: Uint8Array, from: number, to: number): void {
    const length = to - from;
    if (length <= 0) return;
    if (length > batchedBytesMax) {
      this.#push(source.subarray(from, to));
      return;
    }
    const block = this.#room(length);
    if (length > 32) block.set(source.subarray(from, to), this.#to);
    else for (let at = 0; at < length; at += 1) block[this.#to + at] = source[from + at] as number;
    this.#to += length;
  }

  text(text: string): void {
    if (text.length > batchedBytesMax) {
      const bytes = this.#long.get(text) ?? Buffer.from(text);
      this.#long.set(text, bytes);
      this.#push(bytes);
      return;
    }
    const length = Buffer.byteLength(text);
    this.#room(length).write(text, this.#to);
    this.#to += length;
  }

  /** Appends a value as compact JSON. */
  value(value: BuiltValue): void {
    if (typeof value === "string") this.text(value);
    else if (!(value instanceof Map)) {
      this.#cut();
      this.#parts.push(value);
    } else {
      this.text("{");
      let separator = "";
      for (const [name, member] of value) {
        this.text(`${separator}${JSON.stringify(name)}:`);
        this.value(member);
        separator = ",";
      }
      this.text("}");
    }
  }

  /** Everything since the last call, in order. */
  take(): OutputPart[] {
    this.#cut();
    const parts = this.#parts;
    this.#parts = [];
    return parts;
  }

  #push(bytes: Uint8Array): void {
    this.#count(bytes.length);
    this.#cut();
    this.#parts.push(bytes);
  }

  #count(bytes: number): void {
    this.#bytes += bytes;
    if (this.#bytes <= this.#bytesMax) return;
    const detail = `the changed document is larger than ${this.#bytesMax} bytes`;
    throw failure("document_too_large", detail);
  }

  #room(length: number): Buffer {
    this.#count(length);
    if (this.#block !== undefined && this.#to + length <= this.#block.length) return this.#block;
    this.#cut();
    // Small documents need little; large ones soon get large blocks.
    const before = this.#block?.length ?? firstBlockBytes;
    this.#block = Buffer.allocUnsafe(Math.max(length, Math.min(outputBlockBytes, before * 2)));
    this.#from = 0;
    this.#to = 0;
    return this.#block;
  }

  #cut(): void {
    if (this.#block === undefined || this.#from === this.#to) return;
    this.#parts.push(this.#block.subarray(this.#from, this.#to));
    this.#from = this.#to;
  }
}
