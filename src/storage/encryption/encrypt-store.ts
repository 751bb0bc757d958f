/**
 * `lockd encrypt`: brings a whole store under the active key. The key note changes first, which
 * shuts out every process that had the store open, and last, when no old data is left. So it can be
 * killed at any instant and run again.
 */
import { failure } from "../../api/errors.ts";
import { listLimitMax } from "../../engine/ports/store.ts";
import type { StorageKeys } from "../../security/storage-keys.ts";
import type { LastingStore } from "../lasting-store.ts";
import type { EncryptionOptions } from "./encryption-options.ts";
import { keysFor, keysOfStore, searchKeys } from "./find-keys.ts";
import {
  decodeKeyNote,
  encodeKeyNote,
  type KeyNote,
  newKeyNote,
  settled,
  withActiveKey,
} from "./key-note.ts";
import { Reencryption } from "./reencryption.ts";

export interface EncryptStoreParts {
  readonly label: string;
  /** As read without owning the store; undefined for a plaintext one. */
  readonly note: KeyNote | undefined;
  /** Opens the store exclusively, below the encryption. */
  readonly open: (options: { readonly erasesOldData: boolean }) => Promise<LastingStore>;
  readonly encryption: EncryptionOptions;
  readonly signal?: AbortSignal | undefined;
  /** Called with the number of records and bodies encrypted so far. */
  readonly onProgress?: ((done: number) => void) | undefined;
}

export interface Encrypted {
  /** The key that everything is encrypted with now. */
  readonly keyId: string;
  /** The bundle's retired keys; the store needs none of them. */
  readonly retiredKeyIds: readonly string[];
  /** False if there was nothing to do. */
  readonly changed: boolean;
  readonly records: number;
  readonly bodies: number;
  readonly bodyBytes: number;
  /** What did not decrypt under a retired key, and why. */
  readonly damage: readonly string[];
}

/** @throws store_encrypted, invalid_bundle, store_owned, StoreFailure */
export async function encryptStore(parts: EncryptStoreParts): Promise<Encrypted> {
  const { note: first } = parts;
  const keys = keysOf(parts, first);
  const keyId = keys.active.id;
  const changed = first?.keyIds.join() !== keyId || first.isConverting || first.hasOldData;
  const done = { records: 0, bodies: 0, bodyBytes: 0 };
  const damage = new Set<string>();
  // Erasing also ends uploads that began before the first round; the second finds those that ended.
  for (const erasesOldData of changed ? [false, true] : []) {
    const store = await parts.open({ erasesOldData });
    try {
      const { note, work } = await begin(parts, store, keyId);
      for (let isLast = false; !isLast; ) {
        const page = await work.page(listLimitMax);
        for (const one of page.damage) damage.add(one);
        parts.onProgress?.(done.records + done.bodies + work.done.records + work.done.bodies);
        isLast = page.isLast;
      }
      done.records += work.done.records;
      done.bodies += work.done.bodies;
      done.bodyBytes += work.done.bodyBytes;
      if (erasesOldData)
        await store.replaceKeyNote(encodeKeyNote(settled(note, { hasOldData: false })));
    } finally {
      await store.close();
    }
  }
  const retiredKeyIds = keys.retired.map(({ id }) => id);
  return { keyId, retiredKeyIds, changed, ...done, damage: [...damage] };
}

/** Lists the new key, and marks a plaintext store as being converted. */
async function begin(
  parts: EncryptStoreParts,
  store: LastingStore,
  keyId: string,
): Promise<{ readonly note: KeyNote; readonly work: Reencryption }> {
  const found = store.keyNote === undefined ? undefined : decodeKeyNote(store.keyNote, store.label);
  const keys = keysOf(parts, found);
  const note = found ? withActiveKey(found, keyId) : newKeyNote(keyId, { isConverting: true });
  if (keys.active.id !== keyId) throw failure("invalid_bundle", "the bundle changed meanwhile");
  if (encodeKeyNote(note) !== store.keyNote) await store.replaceKeyNote(encodeKeyNote(note));
  const work = new Reencryption(store, {
    keys: keysOfStore(keys, note),
    compress: parts.encryption.compress,
    acceptsPlaintext: note.isConverting,
    signal: parts.signal,
  });
  return { note, work };
}

function keysOf({ label, encryption }: EncryptStoreParts, note: KeyNote | undefined): StorageKeys {
  if (note !== undefined) return keysFor(label, note.keyIds, encryption);
  const { keys, report } = searchKeys(encryption);
  if (keys !== undefined) return keys;
  const wayOut = "run 'lockd auth new ca' and 'lockd auth new server', or name one with --bundle";
  throw failure("invalid_bundle", `encrypting needs a server bundle: ${report}; ${wayOut}`);
}
