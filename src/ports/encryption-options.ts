/** Where the keys of a store are looked for. Plain data, so that it can be handed to a thread. */
export interface EncryptionOptions {
  /** The path of a file with storage keys. If it is set, no bundle is read. */
  readonly keyFile?: string | undefined;
  /**
   * Bundles that the user named, as paths or PEM text. The first that holds a storage key is used,
   * and a new store is encrypted with it. They are not read for an existing plaintext store.
   */
  readonly bundle?: string | readonly string[] | undefined;
  /** Path of a bundle that is read only if the store is encrypted and no named one has a key. */
  readonly defaultBundle?: string | undefined;
  /** A new store is created in plaintext, and an encrypted one is refused. */
  readonly disabled?: boolean | undefined;
  /** Lets an encrypted backup be restored into a plaintext store. */
  readonly decryptsBackups?: boolean | undefined;
  /** Compresses with Snappy before encrypting. */
  readonly compress?: boolean | undefined;
}
