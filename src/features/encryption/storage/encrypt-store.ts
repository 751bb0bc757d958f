/**
 * `lockd encrypt`: encrypts a whole store with the active key. The encryption metadata is written
 * first, which shuts out every process that had the store open, and again last, when no old data is
 * left. So the command can be killed at any instant and run again.
 */
import { failure } from "../../../api/errors.ts";
import type { EncryptionOptions } from "../../../ports/encryption-options.ts";
import { checkStoredMark, markName } from "../../../ports/needed-version.ts";
import type { PersistentStore } from "../../../ports/persistent-store.ts";
import { listLimitMax } from "../../../ports/store.ts";
import type { StorageKeys } from "../../../security/storage-keys.ts";
import { openPersistentStore, type StoreOptions, storeEncryption } from "../../../storage/open.ts";
import { parseStoreUrl, storeLabel } from "../../../storage/store-url.ts";
import {
  decodeMetadata,
  type EncryptionMetadata,
  encodeMetadata,
  newMetadata,
  refuseForgedMetadata,
  withActiveKey,
  withOnlyActiveKey,
} from "./encryption-metadata.ts";
import { keyById, keysFor, keysOfStore, searchKeys } from "./find-keys.ts";
import { Reencryption, type ReencryptionCounts } from "./reencryption.ts";
import { ValueCipher } from "./value-cipher.ts";

interface EncryptOptions {
  readonly encryption: EncryptionOptions;
  readonly log?: StoreOptions["log"];
  /** The store has no data of users, so nothing old is worth waiting for. */
  readonly isEmpty?: boolean | undefined;
  readonly signal?: AbortSignal | undefined;
  /** Called with the number of records and bodies encrypted so far. */
  readonly onProgress?: ((done: number) => void) | undefined;
}

export interface Encrypted extends Readonly<ReencryptionCounts> {
  /** Its URL without secrets. */
  readonly store: string;
  /** The key that everything is encrypted with now. */
  readonly keyId: string;
  /** The bundle's retired keys; the store needs none of them. */
  readonly retiredKeyIds: readonly string[];
  /** False if there was nothing to do. */
  readonly changed: boolean;
  /** Only for a shared log: whether objects from before are still there. */
  readonly oldData?: "kept" | "gone" | undefined;
  /** What did not decrypt under a retired key, and why. */
  readonly damage: readonly string[];
}

/** @throws invalid_store, store_encrypted, invalid_bundle, store_owned, StoreFailure */
export async function encryptStore(url: string, options: EncryptOptions): Promise<Encrypted> {
  if (parseStoreUrl(url).kind === "memory") {
    throw failure("invalid_store", `${url} is never encrypted: it ends with its process`);
  }
  const { log } = options;
  const metadata = await storeEncryption(url, log);
  const roots = rootKeysOf(storeLabel(url), metadata, options.encryption);
  const keyId = roots.active.id;
  const changed = metadata?.keyIds.join() !== keyId || metadata.isConverting || metadata.hasOldData;
  const done = { records: 0, bodies: 0, bodyBytes: 0 };
  const damage = new Set<string>();
  let oldData: Encrypted["oldData"];
  // Two rounds. Erasing aborts the uploads that began before the first; the second encrypts those
  // that finished meanwhile.
  for (const erasesOldData of changed ? [false, true] : []) {
    const store = await openPersistentStore(url, { accessMode: "exclusive", erasesOldData, log });
    try {
      await checkMark(store, roots);
      const target = await writeStartMetadata(store, roots);
      const work = new Reencryption(store, {
        keys: keysOfStore(roots, target),
        compress: options.encryption.compress,
        acceptsPlaintext: target.isConverting,
        signal: options.signal,
        done,
      });
      for (let isLast = false; !isLast;) {
        const page = await work.page(listLimitMax);
        for (const one of page.damage) damage.add(one);
        options.onProgress?.(done.records + done.bodies);
        isLast = page.isLast;
      }
      if (!erasesOldData) continue;
      const oldDataBefore = options.isEmpty === true ? undefined : oldFramesEnd(store, target);
      const hasOldData = oldDataBefore !== undefined;
      await store.replaceMetadata(
        encodeMetadata(withOnlyActiveKey(target, { hasOldData, oldDataBefore }), roots),
      );
      oldData = store.log && (hasOldData ? "kept" : "gone");
    } finally {
      await store.close();
    }
  }
  const retiredKeyIds = roots.retired.map(({ id }) => id);
  return {
    store: storeLabel(url),
    keyId,
    retiredKeyIds,
    changed,
    oldData,
    ...done,
    damage: [...damage],
  };
}

/**
 * The first frame of a log that holds no old data; undefined if no old data is left. Old frames
 * must stay for the retention time, or a stalled process could write to their numbers again.
 */
function oldFramesEnd(
  { log, oldestFrame = 0 }: PersistentStore,
  metadata: EncryptionMetadata,
): number | undefined {
  if (log === undefined) return undefined;
  const end = metadata.oldDataBefore ?? log.status().frame + 1;
  return oldestFrame < end ? end : undefined;
}

function rootKeysOf(
  url: string,
  metadata: EncryptionMetadata | undefined,
  from: EncryptionOptions,
): StorageKeys {
  if (metadata !== undefined) return keysFor(url, metadata.keyIds, from);
  const { keys, report } = searchKeys(from);
  if (keys !== undefined) return keys;
  const advice =
    "run 'lockd auth new ca' and 'lockd auth new server', name one with --bundle, " +
    "or name a key with --storage-key-file";
  throw failure("invalid_bundle", `encrypting needs a server bundle: ${report}; ${advice}`);
}

/** During a conversion, the mark may still be plaintext. @throws store_version_unknown */
async function checkMark(store: PersistentStore, roots: StorageKeys): Promise<void> {
  const { label, encryptionMetadata } = store;
  const bytes = (await store.get(markName))?.bytes;
  checkStoredMark(label, bytes);
  if (encryptionMetadata === undefined) return;
  const keys = keysOfStore(roots, decodeMetadata(encryptionMetadata, label));
  checkStoredMark(label, bytes, new ValueCipher(keys));
}

/** Lists the active key, and marks a plaintext store as being converted. */
async function writeStartMetadata(
  store: PersistentStore,
  roots: StorageKeys,
): Promise<EncryptionMetadata> {
  const { encryptionMetadata, label } = store;
  const metadata =
    encryptionMetadata === undefined
      ? newMetadata(roots.active.id, { isConverting: true })
      : withActiveKey(decodeMetadata(encryptionMetadata, label), roots.active.id);
  if (metadata.keyIds.some((id) => keyById(roots, id) === undefined)) {
    throw failure("store_encrypted", `${label} has just been encrypted with another key`);
  }
  if (encryptionMetadata !== undefined) refuseForgedMetadata(encryptionMetadata, label, roots);
  const text = encodeMetadata(metadata, roots);
  if (text !== encryptionMetadata) await store.replaceMetadata(text);
  return metadata;
}
