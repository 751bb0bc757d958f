/**
 * The bodies of an encrypted store. Each is stored as `<name>@<id of its root key>`: bodies are
 * immutable and their names are never reused, so one that is encrypted again needs a new name.
 */
import type { ObjectStream, Store } from "../../../ports/store.ts";
import type { StorageKeys } from "../../../security/storage-keys.ts";
import { BodyCipher } from "./body-cipher.ts";

export function storedBodyName(name: string, keyId: string): string {
  return `${name}@${keyId}`;
}

/** The key id is undefined for a plaintext body. */
export function partsOfStoredName(stored: string): { name: string; keyId: string | undefined } {
  const [, name = stored, keyId] = /^(.*)@([0-9a-f]{16})$/s.exec(stored) ?? [];
  return { name, keyId };
}

export class EncryptedBodies {
  readonly cipher: BodyCipher;
  readonly #activeId: string;
  readonly #retiredIds: readonly string[];

  constructor(keys: StorageKeys, options: { readonly compress?: boolean | undefined } = {}) {
    this.cipher = new BodyCipher(keys, options);
    this.#activeId = keys.active.id;
    this.#retiredIds = keys.retired.map(({ id }) => id);
  }

  /** Undefined when absent. @throws StoreFailure, "corrupt" naming the body */
  async read(
    from: Pick<Store, "getStream">,
    name: string,
    signal?: AbortSignal,
  ): Promise<ObjectStream | undefined> {
    // The body may be re-encrypted between two reads, so the active key is tried again at the end.
    const others = this.#retiredIds.length === 0 ? [] : [...this.#retiredIds, this.#activeId];
    for (const keyId of [this.#activeId, ...others]) {
      const stored = await from.getStream(storedBodyName(name, keyId), signal);
      if (stored !== undefined) return this.cipher.decrypt(name, stored);
    }
    return undefined;
  }

  async write(
    to: Pick<Store, "putStream">,
    name: string,
    source: AsyncIterable<Uint8Array>,
    signal?: AbortSignal,
  ): Promise<{ readonly size: number }> {
    let size = 0;
    async function* counted(): AsyncGenerator<Uint8Array> {
      for await (const chunk of source) {
        signal?.throwIfAborted();
        size += chunk.length;
        yield chunk;
      }
    }
    const encrypted = this.cipher.encrypt(name, counted());
    await to.putStream(storedBodyName(name, this.#activeId), encrypted, signal);
    return { size };
  }

  /**
   * The active key comes last, so that a copy that re-encryption makes meanwhile is deleted too.
   */
  async delete(from: Pick<Store, "deleteStream">, name: string): Promise<void> {
    for (const keyId of [...this.#retiredIds, this.#activeId]) {
      await from.deleteStream(storedBodyName(name, keyId));
    }
  }

  /** The names of those stored bodies that `read` would find. */
  namesOf(stored: readonly string[]): string[] {
    const names = stored.map(partsOfStoredName).flatMap(({ name, keyId = "" }) => {
      return keyId === this.#activeId || this.#retiredIds.includes(keyId) ? [name] : [];
    });
    return [...new Set(names)];
  }
}
