/**
 * What other features use of encryption. Each function loads its code when it is called, so that
 * nothing is loaded for a plaintext store.
 *
 * Import this file statically. With `import()` the bundler keeps every export, and the library
 * would contain the command line.
 */
import type { LoadedConfig } from "../../cli/connection/config-file.ts";
import type { ConnectInput } from "../../cli/connection/mode.ts";
import type { EncryptionOptions } from "../../ports/encryption-options.ts";
import type { LogOptions, PersistentStore } from "../../ports/persistent-store.ts";
import type { Cipher } from "../../ports/store-encryption.ts";
import type { StorageKeys } from "../../security/storage-keys.ts";
import type { StoreAccess } from "./cli/encryption-findings.ts";

export type { BodyCipher } from "./storage/body-cipher.ts";

/** Where a command that opens a store itself finds the key. @throws UsageError, invalid_bundle */
export async function inlineKeys(input: ConnectInput, config: LoadedConfig) {
  return (await import("./cli/inline-keys.ts")).inlineKeys(input, config);
}

/** The findings of `lockd doctor` about a store's keys, and whether this process can open it. */
export async function checkKeys(url: string, options: EncryptionOptions, access: StoreAccess) {
  const { encryptionFindings, isLockedOut } = await import("./cli/encryption-findings.ts");
  const findings = await encryptionFindings(url, options, access);
  return { findings, opens: !findings.some(isLockedOut) };
}

/** Decrypts what is stored. @returns a remark for `verify store` @throws what is wrong */
export async function checkCrypto(
  inner: PersistentStore,
  options: EncryptionOptions,
  readMsMax?: number,
): Promise<string> {
  return (await import("./storage/encryption-check.ts")).checkCrypto(inner, options, readMsMax);
}

/** @param subject what needs the key, for the error @throws store_encrypted, invalid_bundle */
export async function cipherOfKey(
  subject: string,
  keyId: string,
  options: EncryptionOptions,
): Promise<Cipher> {
  const { keysFor } = await import("./storage/find-keys.ts");
  const { ValueCipher } = await import("./storage/value-cipher.ts");
  return new ValueCipher(keysFor(subject, [keyId], options));
}

/** Reads the bodies of an encrypted store, in a thread that has its keys but not the store. */
export async function encryptedBodies(keys: StorageKeys) {
  return new (await import("./storage/encrypted-bodies.ts")).EncryptedBodies(keys);
}

/** Encrypts a store that has no data of users. @throws as `encryptStore` */
export async function encryptEmptyStore(
  url: string,
  options: { readonly encryption: EncryptionOptions; readonly log: LogOptions | undefined },
): Promise<void> {
  const { encryptStore } = await import("./storage/encrypt-store.ts");
  await encryptStore(url, { ...options, isEmpty: true });
}
