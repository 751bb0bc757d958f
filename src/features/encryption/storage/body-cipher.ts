/**
 * Encrypts bodies of any length in bounded memory, each bound to a context such as its name: a
 * header (data-keys.ts) with a data key of the body's own, then chunks of 64 KiB, each followed by
 * its tag. The last chunk is shorter, and may be empty. A chunk's nonce holds its number and
 * whether it is the last, so chunks cannot be reordered, repeated or dropped.
 */

import { createCipheriv, createDecipheriv, type KeyObject } from "node:crypto";
import { freeBytes } from "../../../platform/bytes/buffers.ts";
import { readAll } from "../../../platform/bytes/chunks.ts";
import { FixedReads } from "../../../platform/bytes/fixed-reads.ts";
import type { BodyStream, ObjectStream } from "../../../ports/store.ts";
import type { StorageKeys } from "../../../security/storage-keys.ts";
import { streamOf } from "../../../storage/common/record-store.ts";
import { Compression } from "./compression.ts";
import {
  checkHeader,
  DataKeys,
  headerBytes,
  isCompressed,
  keyIdAt,
  markCompressed,
  notAuthenticError,
  tagBytes,
} from "./data-keys.ts";

const chunkBytes = 64 * 1024;
const storedChunkBytes = chunkBytes + tagBytes;

/**
 * Only shorter bodies are compressed, as a whole and in memory. A store reports a body's size
 * before its bytes, so the size of a longer body must follow from its stored size.
 */
export const compressedBodyBytesMax = 4 * 1024 * 1024;

export class BodyCipher {
  readonly #dataKeys: DataKeys;
  readonly #compression: Compression;

  constructor(keys: StorageKeys, options: { readonly compress?: boolean | undefined } = {}) {
    this.#dataKeys = new DataKeys(keys);
    this.#compression = new Compression(options);
  }

  /** Each chunk, of the source and of the result, is valid until the next one is asked for. */
  async *encrypt(context: string, source: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    const reads = new FixedReads(source);
    try {
      const { key, header } = this.#dataKeys.make("B");
      const aheadBytes = this.#compression.isOn ? compressedBodyBytesMax : chunkBytes;
      let ahead = await reads.take(aheadBytes);
      let isComplete = ahead.length < aheadBytes;
      const compressed = isComplete ? this.#compression.compress(ahead) : undefined;
      if (compressed !== undefined) markCompressed(header);
      ahead = compressed ?? ahead;
      const message = messages(key, header, context);
      yield header;
      for (;;) {
        if (ahead.length === 0 && !isComplete) {
          ahead = await reads.take(chunkBytes);
          isComplete = ahead.length < chunkBytes;
        }
        const plain = ahead.subarray(0, chunkBytes);
        ahead = ahead.subarray(plain.length);
        const isLast = plain.length < chunkBytes;
        const { text, tag } = encryptMessage(message(isLast), plain);
        yield text;
        freeBytes(text);
        yield tag;
        if (isLast) return;
      }
    } finally {
      await reads.close();
    }
  }

  /**
   * Checks the length and the first chunk; the others are checked before they are handed out.
   * Closes `stored` when it fails. @throws StoreFailure "corrupt" naming the context
   */
  async decrypt(context: string, stored: ObjectStream): Promise<ObjectStream> {
    const { body } = stored;
    try {
      const reads = new FixedReads(body.lent?.() ?? body);
      const header = Buffer.from(await reads.take(headerBytes));
      checkHeader(context, "B", header);
      const message = messages(this.#dataKeys.unwrap(context, header), header, context);
      const fullChunks = Math.floor((stored.size - headerBytes) / storedChunkBytes);
      const size = stored.size - headerBytes - (fullChunks + 1) * tagBytes;
      if (size < fullChunks * chunkBytes) throw notAuthenticError(context);
      const next = async (): Promise<Buffer> => {
        const chunk = await reads.take(storedChunkBytes);
        return decryptMessage(message(chunk.length < storedChunkBytes), context, chunk);
      };
      const plain = plainBody(await next(), next, () => body.close());
      if (!isCompressed(header)) return { size, body: plain };
      return streamOf([this.#compression.decompress(await readAll(plain))]);
    } catch (error) {
      await body.close();
      throw error;
    }
  }
}

/**
 * The data that is authenticated with the ciphertext. The rest of the header can be left out: with
 * another key id or data key, nothing decrypts.
 */
function associatedData(header: Buffer, context: string): Buffer {
  const data = Buffer.from(`....${context}`);
  for (let at = 0; at < keyIdAt; at += 1) data[at] = header[at] ?? 0;
  return data;
}

/** One message of AES-256-GCM. No two messages under a key may have the same nonce. */
interface GcmMessage {
  readonly key: KeyObject;
  readonly nonce: Buffer;
  readonly associated: Buffer;
}

function encryptMessage({ key, nonce, associated }: GcmMessage, plain: Uint8Array) {
  const cipher = createCipheriv("aes-256-gcm", key, nonce).setAAD(associated);
  const text = cipher.update(plain);
  cipher.final();
  return { text, tag: cipher.getAuthTag() };
}

/** Takes the ciphertext with its tag behind it. @throws StoreFailure "corrupt" */
function decryptMessage(message: GcmMessage, context: string, bytes: Buffer): Buffer {
  if (bytes.length < tagBytes) throw notAuthenticError(context);
  const decipher = createDecipheriv("aes-256-gcm", message.key, message.nonce);
  decipher.setAAD(message.associated).setAuthTag(bytes.subarray(-tagBytes));
  const plain = decipher.update(bytes.subarray(0, -tagBytes));
  try {
    decipher.final();
  } catch {
    throw notAuthenticError(context);
  }
  return plain;
}

/** Gives the key, nonce and associated data of one chunk after the other. */
function messages(key: KeyObject, header: Buffer, context: string) {
  const message = { key, nonce: Buffer.alloc(12), associated: associatedData(header, context) };
  let number = 0;
  return (isLast: boolean) => {
    message.nonce.writeUIntBE(number, 5, 6);
    message.nonce[11] = isLast ? 1 : 0;
    number += 1;
    return message;
  };
}

function plainBody(
  first: Buffer,
  next: () => Promise<Buffer>,
  close: () => Promise<void>,
): BodyStream {
  async function* iterate(done: (chunk: Buffer) => void): AsyncGenerator<Uint8Array> {
    try {
      let chunk = first;
      while (chunk.length === chunkBytes) {
        // Read one chunk ahead: a reader that has all bytes would not wait for the check of an
        // empty last chunk.
        const following = await next();
        yield chunk;
        done(chunk);
        chunk = following;
      }
      if (chunk.length > 0) yield chunk;
    } finally {
      await close();
    }
  }
  return { [Symbol.asyncIterator]: () => iterate(() => {}), lent: () => iterate(freeBytes), close };
}
