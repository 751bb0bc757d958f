import { failure } from "../../../api/errors.ts";
import type { EncryptionOptions } from "../../../ports/encryption-options.ts";
import type { PersistentStore } from "../../../ports/persistent-store.ts";
import {
  type BatchStep,
  type ObjectPage,
  type ObjectStream,
  type Store,
  type StoredObject,
  StoreFailure,
  unreadable,
} from "../../../ports/store.ts";
import type { StoreEncryption } from "../../../ports/store-encryption.ts";
import type { StorageKeys } from "../../../security/storage-keys.ts";
import { scanPage } from "../../../storage/common/record-store.ts";
import { storeWith } from "../../../storage/decorators/store-with.ts";
import { isCorrupt } from "./data-keys.ts";
import { EncryptedBodies } from "./encrypted-bodies.ts";
import {
  decodeMetadata,
  type EncryptionMetadata,
  encodeMetadata,
  newMetadata,
  refuseForgedMetadata,
  withActiveKey,
  withOnlyActiveKey,
} from "./encryption-metadata.ts";
import { keyById, keysFor, keysForNewStore, keysOfStore } from "./find-keys.ts";
import { Reencryption } from "./reencryption.ts";
import { ValueCipher } from "./value-cipher.ts";

/** Undefined if no server bundle is named. @throws invalid_bundle */
export async function metadataForNewStore(options: EncryptionOptions): Promise<string | undefined> {
  const roots = await keysForNewStore(options);
  return roots && encodeMetadata(newMetadata(roots.active.id, { isConverting: false }), roots);
}

/** @throws what `unlock` throws, StoreFailure */
export async function openEncrypted(
  inner: PersistentStore,
  options: EncryptionOptions,
): Promise<Store> {
  const { metadata: found, rootKeys } = unlock(inner, options);
  const metadata = await adoptActiveKey(inner, found, rootKeys);
  return encryptedStore(inner, {
    keys: keysOfStore(rootKeys, metadata),
    rootKeys,
    compress: options.compress,
    onReencrypted: () =>
      inner.replaceMetadata(
        encodeMetadata(withOnlyActiveKey(metadata, { hasOldData: true }), rootKeys),
      ),
  });
}

/**
 * Checks that an encrypted store may be used, and returns its metadata and root keys.
 * @throws encrypt_unfinished, store_encrypted, store_unusable, invalid_bundle
 */
export function unlock(
  { label, encryptionMetadata = "" }: Pick<PersistentStore, "label" | "encryptionMetadata">,
  options: EncryptionOptions,
) {
  const metadata = decodeMetadata(encryptionMetadata, label);
  if (metadata.isConverting) {
    const detail = `${label} is only partly encrypted; \`lockd encrypt\` has to finish first`;
    throw failure("encrypt_unfinished", detail);
  }
  if (options.disabled === true) {
    const detail = `${label} was written with encryption (storage key ${metadata.keyIds[0]})`;
    throw failure("store_encrypted", `${detail}; leave out disable-storage-encryption`);
  }
  const rootKeys = keysFor(label, metadata.keyIds, options);
  refuseForgedMetadata(encryptionMetadata, label, rootKeys);
  return { metadata, rootKeys };
}

/**
 * After a rotation the store adopts the bundle's active key, which the metadata must list before
 * anything is written with it. If the metadata cannot be written now, the store keeps its key, so
 * that reading works.
 */
async function adoptActiveKey(
  inner: PersistentStore,
  metadata: EncryptionMetadata,
  roots: StorageKeys,
): Promise<EncryptionMetadata> {
  if (metadata.keyIds[0] === roots.active.id) return metadata;
  const next = withActiveKey(metadata, roots.active.id);
  try {
    await inner.replaceMetadata(encodeMetadata(next, roots));
    return next;
  } catch (error) {
    const unwritable = ["owned", "full", "read_only"];
    if (error instanceof StoreFailure && unwritable.includes(error.kind)) return metadata;
    throw error;
  }
}

interface EncryptedStoreOptions {
  /** The store's own keys. */
  readonly keys: StorageKeys;
  /** The bundle's keys, for backups: these outlive the store, and may be older than its keys. */
  readonly rootKeys: StorageKeys;
  readonly compress?: boolean | undefined;
  /** Records durably that nothing depends on a retired key any more. */
  readonly onReencrypted?: () => Promise<void>;
}

export function encryptedStore(inner: Store, options: EncryptedStoreOptions): Store {
  const values = new ValueCipher(options.keys, options);
  const bodies = new EncryptedBodies(options.keys, options);
  const closing = new AbortController();
  const { changesSince } = inner;

  const encrypted = (step: BatchStep): BatchStep =>
    step.kind === "put" ? { ...step, bytes: values.encrypt(step.name, step.bytes) } : step;

  const decrypted = (name: string, stored: StoredObject | undefined): StoredObject | undefined =>
    stored && { bytes: plainBytes(values, name, stored.bytes), tag: stored.tag };

  function* decryptedObjects({ objects }: Pick<ObjectPage, "objects">) {
    for (const { name, bytes, tag } of objects) {
      yield { name, bytes: plainBytes(values, name, bytes), tag };
    }
  }

  /** Compressed records grow when they are read, so the page may end earlier. */
  const decryptedPage = (page: ObjectPage): ObjectPage =>
    scanPage(decryptedObjects(page), page.objects.length, page.more);

  return storeWith(inner, {
    encryption: encryptionOf(inner, options, closing.signal),
    get: async (name, signal) => decrypted(name, await inner.get(name, signal)),
    async getMany(names, signal) {
      const found = await inner.getMany(names, signal);
      return names.map((name, at) => decrypted(name, found[at]));
    },
    apply: (batch) => inner.apply(batch.map(encrypted)),
    scan: async (prefix, page) => decryptedPage(await inner.scan(prefix, page)),
    ...(changesSince && {
      async changesSince(cursor, limit) {
        const page = await changesSince.call(inner, cursor, limit);
        const { objects } = decryptedPage(page);
        if (objects.length === page.objects.length) return { ...page, objects };
        // Only the inner store can tell where a shorter page ends.
        const shorter = await changesSince.call(inner, cursor, objects.length);
        return { ...shorter, objects: [...decryptedObjects(shorter)] };
      },
    }),
    getStream: async (name, signal) => withPublicErrors(await bodies.read(inner, name, signal)),
    putStream: (name, source, signal) => bodies.write(inner, name, source, signal),
    deleteStream: (name) => bodies.delete(inner, name),
    async listStreams(prefix, page) {
      const { names, next } = await inner.listStreams(prefix, page);
      return { names: bodies.namesOf(names).filter((name) => name.startsWith(prefix)), next };
    },
    async snapshot() {
      const snapshot = await inner.snapshot();
      return {
        scan: async (prefix, page) => decryptedPage(await snapshot.scan(prefix, page)),
        getStream: async (name) => withPublicErrors(await bodies.read(snapshot, name)),
        close: () => snapshot.close(),
      };
    },
    close() {
      closing.abort(new StoreFailure("closed", `${inner.label} was closed`));
      return inner.close();
    },
  });
}

function plainBytes(values: ValueCipher, name: string, stored: Uint8Array): Uint8Array {
  try {
    return values.decrypt(name, stored);
  } catch (error) {
    if (isCorrupt(error)) return unreadable(error);
    throw error;
  }
}

/**
 * The engine passes a body on unread, so damage in its middle must already carry the public error
 * code.
 */
function withPublicErrors(found: ObjectStream | undefined): ObjectStream | undefined {
  if (found === undefined) return undefined;
  const { size, body } = found;
  async function* iterate(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    try {
      yield* chunks;
    } catch (cause) {
      throw isCorrupt(cause) ? failure("store_corrupt", cause.message, { cause }) : cause;
    }
  }
  const lent = () => iterate(body.lent?.() ?? body);
  return { size, body: { [Symbol.asyncIterator]: () => iterate(body), lent, close: body.close } };
}

function encryptionOf(
  inner: Store,
  options: EncryptedStoreOptions,
  signal: AbortSignal,
): StoreEncryption {
  const { keys, rootKeys, compress, onReencrypted } = options;
  let work =
    keys.retired.length === 0 ? undefined : new Reencryption(inner, { keys, compress, signal });
  return {
    keys,
    retiredKeysInUse: () => (work === undefined ? 0 : keys.retired.length),
    async reencrypt(limit, isOver) {
      const page = (await work?.page(limit, isOver)) ?? { looked: 0, damage: [], isLast: true };
      if (work !== undefined && page.isLast) {
        await onReencrypted?.();
        work = undefined;
      }
      return page;
    },
    backupCipher(keyId) {
      const active = keyById(rootKeys, keyId);
      return active && new ValueCipher({ active, retired: [] }, { compress });
    },
  };
}
