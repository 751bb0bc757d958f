/** The part of the store port that concerns an encrypted store. */

/** Encrypts and authenticates values, each bound to a context. */
export interface Cipher {
  encrypt(context: string, plain: Uint8Array): Buffer;
  /** @throws StoreFailure "corrupt" naming the context */
  decrypt(context: string, encrypted: Uint8Array): Buffer;
}

/** One page of {@link StoreEncryption.reencrypt}. */
export interface ReencryptedPage {
  readonly looked: number;
  /** One message for each object that could not be decrypted. */
  readonly damage: readonly string[];
  readonly isLast: boolean;
}

/** `id` is that of the root key. */
interface StoreKey {
  readonly id: string;
  readonly bytes: Uint8Array;
}

/** What an encrypted store offers beyond a plaintext one. */
export interface StoreEncryption {
  /** Derived for this store alone from the root keys it depended on when it was opened. */
  readonly keys: { readonly active: StoreKey; readonly retired: readonly StoreKey[] };
  /** How many retired keys it still depends on. */
  retiredKeysInUse(): number;
  /**
   * Moves the next `limit` objects from retired keys to the active one; their tags change, their
   * contents do not. Ends early once `isOver`. After the last page no retired key is in use.
   * @throws StoreFailure
   */
  reencrypt(limit: number, isOver: () => boolean): Promise<ReencryptedPage>;
  /** The cipher of backups under this root key; undefined if the key is not available. */
  backupCipher(keyId: string): Cipher | undefined;
}
