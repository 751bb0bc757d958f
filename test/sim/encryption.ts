/** Encrypts a simulated store with the product's code, and decrypts it again for the checks. */

import { BodyCipher } from "../../src/features/encryption/storage/body-cipher.ts";
import { partsOfStoredName } from "../../src/features/encryption/storage/encrypted-bodies.ts";
import { encryptedStore } from "../../src/features/encryption/storage/encrypted-store.ts";
import { ValueCipher } from "../../src/features/encryption/storage/value-cipher.ts";
import type { Store } from "../../src/ports/store.ts";
import type { StorageKeys } from "../../src/security/storage-keys.ts";
import { streamOf } from "../../src/storage/common/record-store.ts";
import { wholeBody } from "./response.ts";
import { StoreTruth } from "./store-truth.ts";

export const storageKeys: StorageKeys = {
  active: { id: "0".repeat(16), bytes: Buffer.alloc(32, 7) },
  retired: [],
};

export function encrypted(store: Store): Store {
  return encryptedStore(store, { keys: storageKeys, rootKeys: storageKeys });
}

export async function decryptedBody(name: string, stored: Uint8Array): Promise<Uint8Array> {
  const { body } = await new BodyCipher(storageKeys).decrypt(name, streamOf([stored]));
  return wholeBody(body);
}

/** A copy of `stored` in plain text that follows every change. A plain write makes it throw. */
export function decryptedTruth(stored: StoreTruth): StoreTruth {
  const plain = new StoreTruth();
  const values = new ValueCipher(storageKeys);
  stored.watch((name, object, isRestored) => {
    plain.set(name, object && values.decrypt(name, object.bytes), isRestored);
  });
  // Decrypting waits for nothing outside, so it is over before the next event.
  stored.onStream = async (storedName, bytes) => {
    const { name } = partsOfStoredName(storedName);
    plain.setStream(name, bytes && (await decryptedBody(name, bytes)));
  };
  return plain;
}
