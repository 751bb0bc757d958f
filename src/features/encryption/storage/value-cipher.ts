/**
 * Encrypts values that fit into memory, each bound to a context such as its name:
 *
 *     0  header (data-keys.ts)    52  number of its first block of key stream (u32 BE)
 *    56  ciphertext, then the tag (16 bytes)
 *
 * AES-256-CTR, then HMAC-SHA-256 over the result. A data key belongs to one instance, which passes
 * all its values through one cipher object, so that each block of key stream is used once.
 */
import {
  createCipheriv,
  createDecipheriv,
  createHmac,
  hkdfSync,
  type KeyObject,
  timingSafeEqual,
} from "node:crypto";
import { Slabs } from "../../../platform/bytes/buffers.ts";
import type { StorageKeys } from "../../../security/storage-keys.ts";
import { Compression } from "./compression.ts";
import {
  checkHeader,
  DataKeys,
  headerBytes,
  isCompressed,
  keyIdAt,
  markCompressed,
  notAuthenticError,
  secret,
  tagBytes,
} from "./data-keys.ts";

const blockBytes = 16;
const textAt = headerBytes + 4;

/** Bytes that encryption adds to a value. */
export const valueOverheadBytes = textAt + tagBytes;

/** Blocks of key stream under one data key: 32 GiB, far below what AES-CTR allows. */
const blocksPerKeyMax = 2 ** 31;

/** Unwrapped data keys kept for reading; every process that ever wrote has left one. */
const cachedKeysMax = 256;

/** The two keys that are derived from a data key. */
interface ValueKey {
  readonly cipherKey: KeyObject;
  readonly macKey: KeyObject;
}

/** The data key that this instance encrypts with. */
interface EncryptingKey extends ValueKey {
  readonly header: Buffer;
  readonly cipher: ReturnType<typeof createCipheriv>;
  /** Blocks of key stream used so far. */
  blocks: number;
}

function deriveValueKey(dataKey: KeyObject): ValueKey {
  const bytes = Buffer.from(hkdfSync("sha256", dataKey, "", "lockd/value/v1", 64));
  return { cipherKey: secret(bytes.subarray(0, 32)), macKey: secret(bytes.subarray(32)) };
}

/** Authenticates the context's length (u32 BE), the context, and the bytes before the tag. */
function tagOf({ macKey }: ValueKey, context: string, bytes: Buffer): Buffer {
  const prefix = Buffer.from(`\0\0\0\0${context}`);
  prefix.writeUInt32BE(prefix.length - 4);
  const hmac = createHmac("sha256", macKey).update(prefix).update(bytes.subarray(0, -tagBytes));
  return hmac.digest().subarray(0, tagBytes);
}

export class ValueCipher {
  readonly #dataKeys: DataKeys;
  readonly #compression: Compression;
  readonly #keyCache = new Map<string, ValueKey>();
  readonly #counter = Buffer.alloc(blockBytes);
  readonly #slabs = new Slabs();
  #encryptingKey: EncryptingKey | undefined;

  constructor(keys: StorageKeys, options: { readonly compress?: boolean | undefined } = {}) {
    this.#dataKeys = new DataKeys(keys);
    this.#compression = new Compression(options);
  }

  encrypt(context: string, plain: Uint8Array): Buffer {
    if (this.#encryptingKey === undefined || this.#encryptingKey.blocks > blocksPerKeyMax)
      this.#encryptingKey = this.#makeKey();
    const own = this.#encryptingKey;
    const compressed = this.#compression.compress(plain);
    const content = compressed ?? plain;
    const bytes = this.#slabs.allocate(content.length + valueOverheadBytes);
    bytes.set(own.header);
    if (compressed !== undefined) markCompressed(bytes);
    bytes.writeUInt32BE(own.blocks, headerBytes);
    // Each value starts at a block, so the bytes where the tag will go use up the last one.
    const blocks = Math.ceil(content.length / blockBytes);
    bytes.set(content, textAt);
    const text = own.cipher.update(bytes.subarray(textAt, textAt + blocks * blockBytes));
    own.blocks += blocks;
    bytes.set(text, textAt);
    bytes.set(tagOf(own, context, bytes), bytes.length - tagBytes);
    return bytes;
  }

  /** @throws StoreFailure "corrupt" naming the context */
  decrypt(context: string, stored: Uint8Array): Buffer {
    const bytes = Buffer.from(stored.buffer, stored.byteOffset, stored.length);
    checkHeader(context, "V", bytes);
    const key = this.#keyOf(context, bytes);
    const isAuthentic =
      bytes.length >= valueOverheadBytes &&
      timingSafeEqual(tagOf(key, context, bytes), bytes.subarray(-tagBytes));
    if (!isAuthentic) throw notAuthenticError(context);
    bytes.copy(this.#counter, 12, headerBytes, textAt);
    const decipher = createDecipheriv("aes-256-ctr", key.cipherKey, this.#counter);
    const content = decipher.update(bytes.subarray(textAt, -tagBytes));
    return isCompressed(bytes) ? this.#compression.decompress(content) : content;
  }

  #makeKey(): EncryptingKey {
    const { key: dataKey, header } = this.#dataKeys.make("V");
    const key = deriveValueKey(dataKey);
    const cipher = createCipheriv("aes-256-ctr", key.cipherKey, Buffer.alloc(blockBytes));
    return { ...key, header, cipher, blocks: 0 };
  }

  #keyOf(context: string, bytes: Buffer): ValueKey {
    const wrapped = bytes.toString("latin1", keyIdAt, headerBytes);
    const cached = this.#keyCache.get(wrapped);
    if (cached !== undefined) return cached;
    const key = deriveValueKey(this.#dataKeys.unwrap(context, bytes));
    // Unwrapping takes microseconds, so which keys stay hardly matters.
    if (this.#keyCache.size === cachedKeysMax) this.#keyCache.clear();
    this.#keyCache.set(wrapped, key);
    return key;
  }
}
