/** Founds and opens encrypted stores. */
import { failure } from "../../api/errors.ts";
import { type Store, StoreFailure } from "../../engine/ports/store.ts";
import type { StorageKeys } from "../../security/storage-keys.ts";
import type { LastingStore } from "../lasting-store.ts";
import { encryptedStore } from "./encrypted-store.ts";
import {
  decodeKeyNote,
  type EncryptionMetadata,
  encodeKeyNote,
  newKeyNote,
  refuseForgedNote,
  settled,
  withActiveKey,
} from "./encryption-metadata.ts";
import type { EncryptionOptions } from "./encryption-options.ts";
import { foundingKeys, keysFor, keysOfStore } from "./find-keys.ts";

/** Undefined if no server bundle is named. @throws invalid_bundle */
export async function foundingNote(options: EncryptionOptions): Promise<string | undefined> {
  const roots = await foundingKeys(options);
  return roots && encodeKeyNote(newKeyNote(roots.active.id, { isConverting: false }), roots);
}

/** @throws what `unlock` throws, StoreFailure */
export async function openEncrypted(
  bare: LastingStore,
  options: EncryptionOptions,
): Promise<Store> {
  const { note: found, rootKeys } = unlock(bare, options);
  const note = await withKeyOfBundle(bare, found, rootKeys);
  return encryptedStore(bare, {
    keys: keysOfStore(rootKeys, note),
    rootKeys,
    compress: options.compress,
    onReencrypted: () =>
      bare.replaceKeyNote(encodeKeyNote(settled(note, { hasOldData: true }), rootKeys)),
  });
}

/**
 * The note of an encrypted store that may be used, and the root keys for it.
 * @throws encrypt_unfinished, store_encrypted, store_unusable, invalid_bundle
 */
export function unlock(
  { label, keyNote = "" }: Pick<LastingStore, "label" | "keyNote">,
  options: EncryptionOptions,
) {
  const note = decodeKeyNote(keyNote, label);
  if (note.isConverting) {
    const detail = `${label} is only partly encrypted; \`lockd encrypt\` has to finish first`;
    throw failure("encrypt_unfinished", detail);
  }
  if (options.disabled === true) {
    const detail = `${label} was written with encryption (storage key ${note.keyIds[0]})`;
    throw failure("store_encrypted", `${detail}; leave out disable-storage-encryption`);
  }
  const rootKeys = keysFor(label, note.keyIds, options);
  refuseForgedNote(keyNote, label, rootKeys);
  return { note, rootKeys };
}

/**
 * After a rotation the store moves on to the bundle's active key, which it lists before anything is
 * written with it. If that cannot be written now, the store keeps its key, so that reading works.
 */
async function withKeyOfBundle(
  bare: LastingStore,
  note: EncryptionMetadata,
  roots: StorageKeys,
): Promise<EncryptionMetadata> {
  if (note.keyIds[0] === roots.active.id) return note;
  const next = withActiveKey(note, roots.active.id);
  try {
    await bare.replaceKeyNote(encodeKeyNote(next, roots));
    return next;
  } catch (error) {
    const unwritable = ["owned", "full", "read_only"];
    if (error instanceof StoreFailure && unwritable.includes(error.kind)) return note;
    throw error;
  }
}
