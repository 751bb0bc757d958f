/**
 * Encrypts values that fit into memory, each bound to a context such as its name:
 *
 *     0  header (data-keys.ts)    52  number of the value under its data key (u64 BE)
 *    60  ciphertext, then the tag (16 bytes)
 *
 * A data key belongs to one instance, which numbers its values; the number is the nonce.
 */
import type { KeyObject } from "node:crypto";
import type { StorageKeys } from "../../security/storage-keys.ts";
import { Compression } from "./compression.ts";
import {
  associatedData,
  checkHeader,
  type DataKey,
  DataKeys,
  decryptMessage,
  encryptMessage,
  headerBytes,
  isCompressed,
  keyIdAt,
  markCompressed,
  tagBytes,
} from "./data-keys.ts";

const textAt = headerBytes + 8;

/** Bytes that encryption adds to a value. */
export const valueOverheadBytes = textAt + tagBytes;

/** Bytes written under one data key: well below what AES-GCM allows, and fewer than 2^32 values. */
const bytesPerKeyMax = 2 ** 36;

/** Unwrapped data keys kept for reading; every process that ever wrote has left one. */
const knownKeysMax = 1024;

export class ValueCipher {
  readonly #dataKeys: DataKeys;
  readonly #compression: Compression;
  readonly #known = new Map<string, KeyObject>();
  readonly #nonce = Buffer.alloc(12);
  #own: (DataKey & { values: number; bytes: number }) | undefined;

  constructor(keys: StorageKeys, options: { readonly compress?: boolean | undefined } = {}) {
    this.#dataKeys = new DataKeys(keys);
    this.#compression = new Compression(options);
  }

  encrypt(context: string, plain: Uint8Array): Buffer {
    if (this.#own === undefined || this.#own.bytes > bytesPerKeyMax) {
      this.#own = { ...this.#dataKeys.make("V"), values: 0, bytes: 0 };
    }
    const own = this.#own;
    const packed = this.#compression.pack(plain);
    const content = packed ?? plain;
    // Outside Node's shared pool, because stores retain it.
    const bytes = Buffer.allocUnsafeSlow(content.length + valueOverheadBytes);
    own.values += 1;
    own.bytes += bytes.length;
    bytes.set(own.header);
    if (packed !== undefined) markCompressed(bytes);
    bytes.writeUInt32BE(0, headerBytes);
    bytes.writeUInt32BE(own.values, headerBytes + 4);
    const { text, tag } = encryptMessage(this.#message(own.key, context, bytes), content);
    bytes.set(text, textAt);
    bytes.set(tag, textAt + text.length);
    return bytes;
  }

  /** @throws StoreFailure "corrupt" naming the context */
  decrypt(context: string, stored: Uint8Array): Buffer {
    const bytes = Buffer.from(stored.buffer, stored.byteOffset, stored.length);
    checkHeader(context, "V", bytes);
    const message = this.#message(this.#keyOf(context, bytes), context, bytes);
    const content = decryptMessage(message, context, bytes.subarray(textAt));
    return isCompressed(bytes) ? this.#compression.unpack(content) : content;
  }

  #message(key: KeyObject, context: string, bytes: Buffer) {
    bytes.copy(this.#nonce, 4, headerBytes, textAt);
    return { key, nonce: this.#nonce, associated: associatedData(bytes, context) };
  }

  #keyOf(context: string, bytes: Buffer): KeyObject {
    const wrapped = bytes.toString("latin1", keyIdAt, headerBytes);
    const known = this.#known.get(wrapped);
    if (known !== undefined) return known;
    const key = this.#dataKeys.unwrap(context, bytes);
    // Unwrapping takes microseconds, so which keys stay hardly matters.
    if (this.#known.size === knownKeysMax) this.#known.clear();
    this.#known.set(wrapped, key);
    return key;
  }
}
