/** Founds and opens encrypted stores. */
import { failure } from "../../api/errors.ts";
import { type Store, StoreFailure } from "../../engine/ports/store.ts";
import type { StorageKeys } from "../../security/storage-keys.ts";
import type { LastingStore } from "../lasting-store.ts";
import { encryptedStore } from "./encrypted-store.ts";
import type { EncryptionOptions } from "./encryption-options.ts";
import { foundingKeys, keysFor, keysOfStore } from "./find-keys.ts";
import {
  decodeKeyNote,
  encodeKeyNote,
  type KeyNote,
  newKeyNote,
  settled,
  withActiveKey,
} from "./key-note.ts";

/** Undefined if no server bundle is named. @throws invalid_bundle */
export async function foundingNote(options: EncryptionOptions): Promise<string | undefined> {
  const keys = await foundingKeys(options);
  return keys && encodeKeyNote(newKeyNote(keys.active.id, { isConverting: false }));
}

/** @throws store_encrypted, encrypt_unfinished, invalid_bundle, StoreFailure */
export async function openEncrypted(
  bare: LastingStore,
  keyNote: string,
  options: EncryptionOptions,
): Promise<Store> {
  const { label } = bare;
  const found = decodeKeyNote(keyNote, label);
  const rootKeys = rootKeysToOpen(label, found, options);
  const note = await withKeyOfBundle(bare, found, rootKeys.active.id);
  const keys = keysOfStore(rootKeys, note);
  return encryptedStore(bare, {
    keys,
    rootKeys,
    compress: options.compress,
    onReencrypted: () => bare.replaceKeyNote(encodeKeyNote(settled(note, { hasOldData: true }))),
  });
}

/** @throws encrypt_unfinished, store_encrypted, invalid_bundle */
export function rootKeysToOpen(
  label: string,
  note: KeyNote,
  options: EncryptionOptions,
): StorageKeys {
  if (note.isConverting) {
    const detail = `${label} is only partly encrypted; \`lockd encrypt\` has to finish first`;
    throw failure("encrypt_unfinished", detail);
  }
  if (options.disabled === true) {
    const detail = `${label} was written with encryption (storage key ${note.keyIds[0]})`;
    throw failure("store_encrypted", `${detail}; leave out disable-storage-encryption`);
  }
  return keysFor(label, note.keyIds, options);
}

/**
 * After a rotation the store moves on to the bundle's active key, which it lists before anything is
 * written with it. If that cannot be written now, the store keeps its key, so that reading works.
 */
async function withKeyOfBundle(bare: LastingStore, note: KeyNote, keyId: string): Promise<KeyNote> {
  if (note.keyIds[0] === keyId) return note;
  const next = withActiveKey(note, keyId);
  try {
    await bare.replaceKeyNote(encodeKeyNote(next));
    return next;
  } catch (error) {
    if (error instanceof StoreFailure && ["owned", "full"].includes(error.kind)) return note;
    throw error;
  }
}
