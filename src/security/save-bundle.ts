/**
 * Writes bundles. A storage key is the only way into an encrypted store, so whatever replaces a
 * file goes through {@link saveBundle}, which refuses to drop one, `--force` or not.
 */
import { existsSync, statSync } from "node:fs";
import { failure } from "../api/errors.ts";
import { orUndefined } from "../api/or-undefined.ts";
import { reasonOf, UsageError } from "../api/usage-error.ts";
import { replaceFile } from "../platform/files/replace-file.ts";
import { certificatesIn } from "./bundle.ts";
import { readBundleFile } from "./bundle-file.ts";
import { formatPem, type PemBlock, parsePem } from "./pem.ts";
import { activate, isStorageBlock, newRootKey, rootKeysIn, storageBlocks } from "./storage-keys.ts";

/** The start of the labels of storage keys and denylists, which cannot be issued again. */
const irreplaceable = /-----(BEGIN|END) (KRYPT-|LOCKD )/;

/**
 * The blocks of a file that may be missing or hold anything.
 * @throws UsageError if it is damaged and might hold a storage key or a denylist
 */
export function blocksAt(file: string): PemBlock[] {
  if (!existsSync(file)) return [];
  if (!statSync(file).isFile()) throw new UsageError(`${file} is not a regular file`);
  const bytes = readBundleFile(file, "server");
  try {
    return parsePem(bytes, file);
  } catch (error) {
    // Without its zero bytes, UTF-16 reads as ASCII.
    if (!irreplaceable.test(bytes.toString("latin1").replaceAll("\0", ""))) return [];
    const advice = "it may hold a storage key or revocations, so repair it or move it away first";
    throw new UsageError(`${reasonOf(error)}; ${advice}`, error);
  }
}

/** @throws UsageError rather than lose a storage key, or replace a CA by a leaf; file_unwritable */
export async function saveBundle(file: string, blocks: readonly PemBlock[]): Promise<void> {
  const newKeyIds = new Set(rootKeysIn(blocks, file).map(({ id }) => id));
  const old = blocksAt(file);
  const refusal = (key: string) =>
    new UsageError(`${file} holds ${key}, which would be lost; write to another file`);
  const lost = rootKeysIn(old, file).find(({ id }) => !newKeyIds.has(id));
  if (lost !== undefined) throw refusal(`the storage key ${lost.id}`);
  if (isCa(old, file) && !isCa(blocks, file)) throw refusal("the key of a CA");
  await replaceFile(file, formatPem(blocks), { mode: 0o600 });
}

/** Makes or rotates a file that holds only storage keys. Returns their ids, the new one first. */
export async function writeStorageKey(file: string, { rotates }: { readonly rotates: boolean }) {
  if (!rotates) fileFor({ file, ifExists: "fail" }, "; --rotate adds a new key to it");
  const old = blocksAt(file);
  if (rotates && (old.length === 0 || !old.every(isStorageBlock))) {
    throw new UsageError(`${file} is not a storage key file, so there is nothing to rotate`);
  }
  const keys = activate(newRootKey(), rootKeysIn(old, file));
  await saveBundle(file, storageBlocks(keys));
  return [keys.active, ...keys.retired].map(({ id }) => id);
}

function isCa(blocks: readonly PemBlock[], file: string): boolean {
  const certificates = orUndefined(() => certificatesIn(blocks, file)) ?? [];
  const hasKey = blocks.some(({ label }) => label.endsWith("PRIVATE KEY"));
  return hasKey && certificates.length > 0 && certificates.every(({ ca }) => ca);
}

const numberMax = 999;

/** A file to write, and what to do if it exists; `number` takes the next free name. */
export interface BundleTarget {
  readonly file: string;
  readonly ifExists: "replace" | "number" | "fail";
}

/** The file to write now. @throws already_there */
export function fileFor({ file, ifExists }: BundleTarget, caution = ""): string {
  if (ifExists === "replace" || !existsSync(file)) return file;
  for (let number = 2; ifExists === "number" && number <= numberMax; number += 1) {
    const numbered = file.replace(/\.pem$/, `${String(number).padStart(2, "0")}.pem`);
    if (!existsSync(numbered)) return numbered;
  }
  throw failure("already_there", `${file} exists${caution}`);
}
