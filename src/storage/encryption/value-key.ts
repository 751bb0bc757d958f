/**
 * One data key for many small values: AES-256-CTR, then HMAC-SHA-256 over the result.
 *
 * AES-GCM needs a new cipher object of Node for each value, which made a busy server a quarter
 * slower. Here the key stream comes in bulk from one object, and a tag takes two calls of `hash`.
 */
import {
  createCipheriv,
  createDecipheriv,
  hash,
  hkdfSync,
  type KeyObject,
  timingSafeEqual,
} from "node:crypto";
import { secret, tagBytes } from "./data-keys.ts";

const blockBytes = 16;

/** Key stream made at once. A longer value is encrypted by the cipher object itself. */
const streamBytes = 16 * 1024;

/** SHA-256's block and digest. */
const padBytes = 64;
const digestBytes = 32;

/** Room for the usual message; a longer one gets a buffer of its own. */
const messageBytes = 4096;

export class ValueKey {
  readonly #key: KeyObject;
  /** The padded keys of RFC 2104, each with room behind it for what is hashed with it. */
  readonly #inner = Buffer.alloc(padBytes + messageBytes);
  readonly #outer = Buffer.alloc(padBytes + digestBytes);
  readonly #tag = Buffer.alloc(tagBytes);

  constructor(dataKey: KeyObject) {
    const keys = Buffer.from(hkdfSync("sha256", dataKey, "", "lockd/value/v1", 64));
    for (let at = 0; at < padBytes; at += 1) {
      this.#inner[at] = (keys[32 + at] ?? 0) ^ 0x36;
      this.#outer[at] = (keys[32 + at] ?? 0) ^ 0x5c;
    }
    this.#key = secret(keys.subarray(0, 32));
    keys.fill(0);
  }

  /** Only the process that made the data key may call this, and only once. */
  keyStream(): KeyStream {
    return new KeyStream(this.#key);
  }

  /** `counter` is the first counter block. */
  decrypt(counter: Buffer, text: Buffer): Buffer {
    return createDecipheriv("aes-256-ctr", this.#key, counter).update(text);
  }

  /** Fills the last bytes with the tag of the context and all bytes before. */
  sign(context: string, bytes: Buffer): void {
    bytes.set(this.#tagOf(context, bytes), bytes.length - tagBytes);
  }

  isAuthentic(context: string, bytes: Buffer): boolean {
    return timingSafeEqual(this.#tagOf(context, bytes), bytes.subarray(-tagBytes));
  }

  /** The message is the context's length (u32 BE), the context, and the bytes before the tag. */
  #tagOf(context: string, bytes: Buffer): Buffer {
    const contextBytes = Buffer.byteLength(context);
    const bytesAt = padBytes + 4 + contextBytes;
    const length = bytesAt + bytes.length - tagBytes;
    const inner = length <= this.#inner.length ? this.#inner : this.#longInner(length);
    inner.writeUInt32BE(contextBytes, padBytes);
    inner.write(context, padBytes + 4);
    bytes.copy(inner, bytesAt, 0, bytes.length - tagBytes);
    this.#outer.write(hash("sha256", inner.subarray(0, length), "binary"), padBytes, "binary");
    if (inner !== this.#inner) inner.fill(0, 0, padBytes);
    this.#tag.write(hash("sha256", this.#outer, "binary"), "binary");
    return this.#tag;
  }

  #longInner(length: number): Buffer {
    const inner = Buffer.allocUnsafe(length);
    this.#inner.copy(inner, 0, 0, padBytes);
    return inner;
  }
}

/** Hands out each block of a key's stream once. */
export class KeyStream {
  /** Blocks that the cipher has made. */
  blocks = 0;
  readonly #cipher: ReturnType<typeof createCipheriv>;
  readonly #zeros = Buffer.alloc(streamBytes);
  readonly #words = new Int32Array(streamBytes / 4);
  /** Blocks at the end of `#words` that are still unused. */
  #left = 0;

  constructor(key: KeyObject) {
    this.#cipher = createCipheriv("aes-256-ctr", key, Buffer.alloc(blockBytes));
  }

  /**
   * Encrypts `plain` into `target` from `at` on, which is aligned to 4 bytes; up to 3 bytes behind
   * it are overwritten. @returns the number of its first block
   */
  encrypt(plain: Uint8Array, target: Buffer, at: number): number {
    const blocks = Math.ceil(plain.length / blockBytes);
    if (plain.length > streamBytes / 4) {
      target.set(this.#cipher.update(plain), at);
      this.#cipher.update(this.#zeros.subarray(0, blocks * blockBytes - plain.length));
      this.#left = 0;
      this.blocks += blocks;
      return this.blocks - blocks;
    }
    const words = this.#words;
    if (blocks > this.#left) {
      new Uint8Array(words.buffer).set(this.#cipher.update(this.#zeros));
      this.#left = streamBytes / blockBytes;
      this.blocks += this.#left;
    }
    target.set(plain, at);
    const text = new Int32Array(target.buffer, target.byteOffset + at, Math.ceil(plain.length / 4));
    const from = words.length - this.#left * (blockBytes / 4);
    for (let one = 0; one < text.length; one += 1) {
      text[one] = (text[one] ?? 0) ^ (words[from + one] ?? 0);
    }
    this.#left -= blocks;
    return this.blocks - this.#left - blocks;
  }
}
