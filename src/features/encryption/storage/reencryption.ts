/**
 * Re-encrypts everything that is not under the active key: the plaintext of a store that is being
 * converted, or what a retired key encrypted. It makes one pass over records, then bodies, a page
 * at a time, while other writers use the active key. Progress is not stored, since every object
 * names its key: after a crash a new pass finds what is left.
 */
import {
  type BatchStep,
  batchStepsMax,
  type NamedObject,
  type ObjectStream,
  type Store,
  StoreFailure,
  unknownOutcomeText,
} from "../../../ports/store.ts";
import type { ReencryptedPage } from "../../../ports/store-encryption.ts";
import type { StorageKeys } from "../../../security/storage-keys.ts";
import { scanPage } from "../../../storage/common/record-store.ts";
import { isCorrupt, keyIdIn } from "./data-keys.ts";
import { EncryptedBodies, partsOfStoredName, storedBodyName } from "./encrypted-bodies.ts";
import { ValueCipher } from "./value-cipher.ts";

export interface ReencryptionCounts {
  records: number;
  bodies: number;
  bodyBytes: number;
}

interface ReencryptionOptions {
  readonly keys: StorageKeys;
  readonly compress?: boolean | undefined;
  /** Only a conversion trusts plaintext: otherwise it would authenticate a forgery. */
  readonly acceptsPlaintext?: boolean;
  readonly signal?: AbortSignal | undefined;
  /** What gets encrypted is added to these. */
  readonly done?: ReencryptionCounts;
}

export class Reencryption {
  readonly #done: ReencryptionCounts;
  readonly #store: Store;
  readonly #options: ReencryptionOptions;
  readonly #values: ValueCipher;
  readonly #bodies: EncryptedBodies;
  #phase: "records" | "bodies" = "records";
  #after: string | undefined;

  /** `store` must not have the encryption layer. */
  constructor(store: Store, options: ReencryptionOptions) {
    this.#done = options.done ?? { records: 0, bodies: 0, bodyBytes: 0 };
    this.#store = store;
    this.#options = options;
    this.#values = new ValueCipher(options.keys, options);
    this.#bodies = new EncryptedBodies(options.keys, options);
  }

  /** A page that fails or is cut short is repeated by the next call. @throws StoreFailure */
  async page(limit: number, isOver: () => boolean = () => false): Promise<ReencryptedPage> {
    this.#options.signal?.throwIfAborted();
    const damage: string[] = [];
    if (this.#phase === "records") {
      const looked = await this.#reencryptRecordPage(Math.min(limit, batchStepsMax), damage);
      return { looked, damage, isLast: false };
    }
    const { names, next } = await this.#store.listStreams("", { after: this.#after, limit });
    for (const [looked, name] of names.entries()) {
      if (isOver()) return { looked, damage, isLast: false };
      await this.#reencryptBody(name, damage);
    }
    this.#after = next;
    return { looked: names.length, damage, isLast: next === undefined };
  }

  async #reencryptRecordPage(limit: number, damage: string[]): Promise<number> {
    const { objects, more } = await this.#store.scan("", { after: this.#after, limit });
    let left = objects.flatMap((object) => this.#reencryptRecord(object, damage) ?? []);
    while (left.length > 0) {
      // Encryption has made the records larger, and a write batch has the same byte limit as a
      // page.
      const some = scanPage(left, batchStepsMax).objects;
      await this.#replace(some);
      left = left.slice(some.length);
    }
    this.#after = more ? objects.at(-1)?.name : undefined;
    if (!more) this.#phase = "bodies";
    return objects.length;
  }

  /** The record under the active key; undefined if it stays as it is. */
  #reencryptRecord({ name, bytes, tag }: NamedObject, damage: string[]): NamedObject | undefined {
    let plain = bytes;
    try {
      plain = this.#values.decrypt(name, bytes);
      if (keyIdIn(bytes) === this.#options.keys.active.id) return undefined;
    } catch (error) {
      if (!isCorrupt(error)) throw error;
      const { keys, acceptsPlaintext = false } = this.#options;
      const wasEncrypted = [keys.active, ...keys.retired].some(({ id }) => id === keyIdIn(bytes));
      if (wasEncrypted || !acceptsPlaintext) {
        damage.push(error.message);
        return undefined;
      }
    }
    return { name, bytes: this.#values.encrypt(name, plain), tag };
  }

  async #replace(records: readonly NamedObject[]): Promise<void> {
    const steps = records.map(
      ({ name, bytes, tag }): BatchStep => ({
        kind: "put",
        name,
        bytes,
        when: { kind: "tag", tag },
      }),
    );
    while (steps.length > 0) {
      const result = await this.#store.apply([...steps]);
      if (result.kind === "applied") break;
      if (result.kind === "unknown") {
        const detail = unknownOutcomeText(this.#store.label, result.cause);
        throw new StoreFailure("unavailable", detail, { cause: result.cause });
      }
      // Another writer has deleted that record, or written it under the active key.
      steps.splice(result.step, 1);
    }
    this.#done.records += steps.length;
  }

  /** Writes the new copy before it deletes the old one. */
  async #reencryptBody(stored: string, damage: string[]): Promise<void> {
    const { keys, acceptsPlaintext = false } = this.#options;
    const { name, keyId } = partsOfStoredName(stored);
    if (keyId !== undefined && !keys.retired.some(({ id }) => id === keyId)) return;
    const target = storedBodyName(name, keys.active.id);
    // Outside a conversion no record refers to a plaintext body: it is left from a refused write.
    const isWanted = keyId !== undefined || acceptsPlaintext;
    if (isWanted && !(await this.#has(target))) {
      await this.#copy(stored, damage);
      // It was deleted while it was copied, and must not come back.
      if (!(await this.#has(stored))) await this.#store.deleteStream(target);
    }
    await this.#store.deleteStream(stored);
  }

  async #copy(stored: string, damage: string[]): Promise<void> {
    const { keys, signal } = this.#options;
    const { name, keyId } = partsOfStoredName(stored);
    try {
      await this.#withBody(stored, async (found) => {
        const plain = keyId === undefined ? found : await this.#bodies.cipher.decrypt(name, found);
        await this.#bodies.write(this.#store, name, chunksOf(plain), signal);
        this.#done.bodies += 1;
        this.#done.bodyBytes += plain.size;
      });
    } catch (error) {
      if (!isCorrupt(error) || keyId === undefined) throw error;
      damage.push(error.message);
      // Copy the damaged bytes, so that the damage is still reported on reads and the body is
      // deleted with its record.
      const target = storedBodyName(name, keys.active.id);
      await this.#withBody(stored, (found) =>
        this.#store.putStream(target, chunksOf(found), signal),
      );
    }
  }

  #has(stored: string): Promise<boolean> {
    return this.#withBody(stored, async () => {});
  }

  /** False when the body is absent. */
  async #withBody(
    stored: string,
    use: (found: ObjectStream) => Promise<unknown>,
  ): Promise<boolean> {
    const found = await this.#store.getStream(stored);
    if (found === undefined) return false;
    try {
      await use(found);
      return true;
    } finally {
      await found.body.close();
    }
  }
}

function chunksOf({ body }: ObjectStream): AsyncIterable<Uint8Array> {
  return body.lent?.() ?? body;
}
