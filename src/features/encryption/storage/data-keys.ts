/**
 * Data keys, and the header that carries one in front of everything encrypted:
 *
 *     0  0x89    1  "V" for a value, "B" for a body    2  format version    3  1 if compressed
 *     4  id of the root key (8 bytes)    12  the data key, wrapped by that root key (40 bytes)
 *
 * `docs/reference/formats.md` has the whole format.
 */
import {
  createCipheriv,
  createDecipheriv,
  createSecretKey,
  hkdfSync,
  type KeyObject,
  randomBytes,
} from "node:crypto";
import { StoreFailure } from "../../../ports/store.ts";
import type { StorageKeys } from "../../../security/storage-keys.ts";

export const headerBytes = 52;
export const tagBytes = 16;

/** No record of lockd begins with this byte, and no text in UTF-8. */
const magic = 0x89;
const formatVersion = 1;
const compressedAt = 3;
export const keyIdAt = 4;
const wrappedAt = 12;

/** The initial value that RFC 3394 prescribes for AES key wrap. */
const wrapIv = Buffer.alloc(8, 0xa6);

/** Deno knows `id-aes256-wrap` only by this name. */
const wrapCipher = "aes256-wrap";

type ContentKind = "V" | "B";

interface DataKey {
  readonly key: KeyObject;
  readonly header: Buffer;
}

/** A key of 32 bytes for one purpose, which `label` names. */
export function derivedKey(root: Uint8Array, label: string, salt = ""): Buffer {
  return Buffer.from(hkdfSync("sha256", root, salt, label, 32));
}

/** Makes data keys under the active root key, and unwraps those of any known one. */
export class DataKeys {
  readonly #activeId: string;
  readonly #wrappers: ReadonlyMap<string, KeyObject>;

  constructor({ active, retired }: StorageKeys) {
    this.#activeId = active.id;
    this.#wrappers = new Map(
      [active, ...retired].map(({ id, bytes }) => [id, secret(derivedKey(bytes, "lockd/kek/v1"))]),
    );
  }

  make(kind: ContentKind): DataKey {
    const bytes = randomBytes(32);
    const wrap = createCipheriv(wrapCipher, this.#wrapper(this.#activeId, "a key"), wrapIv);
    const header = Buffer.concat([
      Buffer.from([magic, kind.charCodeAt(0), formatVersion, 0]),
      Buffer.from(this.#activeId, "hex"),
      wrap.update(bytes),
      wrap.final(),
    ]);
    return { key: secret(bytes), header };
  }

  /** The data key in a header that `checkHeader` accepts. @throws StoreFailure "corrupt" */
  unwrap(context: string, header: Buffer): KeyObject {
    const wrapper = this.#wrapper(keyIdIn(header), context);
    const unwrap = createDecipheriv(wrapCipher, wrapper, wrapIv);
    try {
      return secret(unwrap.update(header.subarray(wrappedAt, headerBytes)));
    } catch {
      throw notAuthenticError(context);
    }
  }

  #wrapper(keyId: string, context: string): KeyObject {
    const wrapper = this.#wrappers.get(keyId);
    if (wrapper !== undefined) return wrapper;
    throw new StoreFailure("corrupt", `${context}: encrypted with the unknown key ${keyId}`);
  }
}

/** Moves a key out of the JavaScript heap. */
export function secret(bytes: Buffer): KeyObject {
  const key = createSecretKey(bytes);
  bytes.fill(0);
  return key;
}

/** @throws StoreFailure "corrupt" */
export function checkHeader(context: string, kind: ContentKind, bytes: Buffer): void {
  if (bytes[0] !== magic) throw new StoreFailure("corrupt", `${context}: not encrypted`);
  if (bytes.length < headerBytes || bytes[1] !== kind.charCodeAt(0))
    throw notAuthenticError(context);
  if (bytes[2] !== formatVersion) {
    const known = `is unknown to this lockd (it knows ${formatVersion})`;
    throw new StoreFailure("corrupt", `${context}: encryption format ${bytes[2]} ${known}`);
  }
}

/** The root key that a header names; meaningless for other bytes. */
export function keyIdIn(bytes: Uint8Array): string {
  return Buffer.from(bytes.subarray(keyIdAt, wrappedAt)).toString("hex");
}

export function isCompressed(header: Buffer): boolean {
  return header[compressedAt] === 1;
}

export function markCompressed(header: Buffer): void {
  header[compressedAt] = 1;
}

export function notAuthenticError(context: string): StoreFailure {
  const why = "it was changed, cut short, or written under another name";
  return new StoreFailure("corrupt", `${context}: cannot be decrypted; ${why}`);
}

export function isCorrupt(error: unknown): error is StoreFailure {
  return error instanceof StoreFailure && error.kind === "corrupt";
}
