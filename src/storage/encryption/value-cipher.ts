/**
 * Encrypts values that fit into memory, each bound to a context such as its name:
 *
 *     0  header (data-keys.ts)    52  number of its first block of key stream (u32 BE)
 *    56  ciphertext, then the tag (16 bytes)
 *
 * A data key belongs to one instance, which uses each block of its key stream once.
 */
import type { StorageKeys } from "../../security/storage-keys.ts";
import { Compression } from "./compression.ts";
import {
  checkHeader,
  DataKeys,
  headerBytes,
  isCompressed,
  keyIdAt,
  markCompressed,
  notAuthentic,
  tagBytes,
} from "./data-keys.ts";
import { type KeyStream, ValueKey } from "./value-key.ts";

const textAt = headerBytes + 4;

/** Bytes that encryption adds to a value. */
export const valueOverheadBytes = textAt + tagBytes;

/** Blocks of key stream under one data key: 32 GiB, far below what AES-CTR allows. */
const blocksPerKeyMax = 2 ** 31;

/** Unwrapped data keys kept for reading; every process that ever wrote has left one. */
const knownKeysMax = 256;

/** Small values share a buffer of this size. */
const slabBytes = 32 * 1024;

interface OwnKey {
  readonly header: Buffer;
  readonly key: ValueKey;
  readonly stream: KeyStream;
}

export class ValueCipher {
  readonly #dataKeys: DataKeys;
  readonly #compression: Compression;
  readonly #known = new Map<string, ValueKey>();
  readonly #counter = Buffer.alloc(16);
  #own: OwnKey | undefined;
  #slab = new ArrayBuffer(0);
  #slabUsed = 0;

  constructor(keys: StorageKeys, options: { readonly compress?: boolean | undefined } = {}) {
    this.#dataKeys = new DataKeys(keys);
    this.#compression = new Compression(options);
  }

  encrypt(context: string, plain: Uint8Array): Buffer {
    if (this.#own === undefined || this.#own.stream.blocks > blocksPerKeyMax) {
      const { key: dataKey, header } = this.#dataKeys.make("V");
      const key = new ValueKey(dataKey);
      this.#own = { header, key, stream: key.keyStream() };
    }
    const { header, key, stream } = this.#own;
    const packed = this.#compression.pack(plain);
    const content = packed ?? plain;
    const bytes = this.#allocate(content.length + valueOverheadBytes);
    bytes.set(header);
    if (packed !== undefined) markCompressed(bytes);
    bytes.writeUInt32BE(stream.encrypt(content, bytes, textAt), headerBytes);
    key.sign(context, bytes);
    return bytes;
  }

  /** @throws StoreFailure "corrupt" naming the context */
  decrypt(context: string, stored: Uint8Array): Buffer {
    const bytes = Buffer.from(stored.buffer, stored.byteOffset, stored.length);
    checkHeader(context, "V", bytes);
    const key = this.#keyOf(context, bytes);
    if (bytes.length < valueOverheadBytes || !key.isAuthentic(context, bytes)) {
      throw notAuthentic(context);
    }
    bytes.copy(this.#counter, 12, headerBytes, textAt);
    const content = key.decrypt(this.#counter, bytes.subarray(textAt, -tagBytes));
    return isCompressed(bytes) ? this.#compression.unpack(content) : content;
  }

  /** Not from Node's pool: a store retains values, and with them whatever shares their buffer. */
  #allocate(length: number): Buffer {
    if (length > slabBytes / 8) return Buffer.allocUnsafeSlow(length);
    if (this.#slabUsed + length > this.#slab.byteLength) {
      this.#slab = new ArrayBuffer(slabBytes);
      this.#slabUsed = 0;
    }
    const bytes = Buffer.from(this.#slab, this.#slabUsed, length);
    this.#slabUsed += Math.ceil(length / 8) * 8;
    return bytes;
  }

  #keyOf(context: string, bytes: Buffer): ValueKey {
    const wrapped = bytes.toString("latin1", keyIdAt, headerBytes);
    const known = this.#known.get(wrapped);
    if (known !== undefined) return known;
    const key = new ValueKey(this.#dataKeys.unwrap(context, bytes));
    // Unwrapping takes microseconds, so which keys stay hardly matters.
    if (this.#known.size === knownKeysMax) this.#known.clear();
    this.#known.set(wrapped, key);
    return key;
  }
}
