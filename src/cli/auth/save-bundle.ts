/**
 * Writes bundles. A storage key is the only way into an encrypted store, so whatever replaces a
 * file goes through {@link saveBundle}, which refuses to drop one, `--force` or not.
 */
import { existsSync, readdirSync, rmSync, statSync } from "node:fs";
import path from "node:path";
import { orUndefined } from "../../api/or-undefined.ts";
import { reasonOf, UsageError } from "../../api/usage-error.ts";
import { replaceFile, writing } from "../../platform/replace-file.ts";
import { certificatesIn } from "../../security/bundle.ts";
import { readBundleFile } from "../../security/bundle-file.ts";
import { formatPem, type PemBlock, parsePem } from "../../security/pem.ts";
import { rootKeysIn } from "../../security/storage-keys.ts";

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
    const way = "it may hold a storage key or revocations, so mend it or move it away first";
    throw new UsageError(`${reasonOf(error)}; ${way}`, error);
  }
}

/** @throws UsageError rather than lose a storage key, or replace a CA by a leaf; file_unwritable */
export async function saveBundle(file: string, blocks: readonly PemBlock[]): Promise<void> {
  const kept = new Set(rootKeysIn(blocks, file).map(({ id }) => id));
  const old = blocksAt(file);
  const refusal = (key: string) =>
    new UsageError(`${file} holds ${key}, which would be lost; write to another file`);
  const lost = rootKeysIn(old, file).find(({ id }) => !kept.has(id));
  if (lost !== undefined) throw refusal(`the storage key ${lost.id}`);
  if (isCa(old, file) && !isCa(blocks, file)) throw refusal("the key of a CA");
  await replaceFile(file, formatPem(blocks), { mode: 0o600, durable: true });
}

function isCa(blocks: readonly PemBlock[], file: string): boolean {
  const certificates = orUndefined(() => certificatesIn(blocks, file)) ?? [];
  const hasKey = blocks.some(({ label }) => label.endsWith("PRIVATE KEY"));
  return hasKey && certificates.length > 0 && certificates.every(({ ca }) => ca);
}

/** Makes the directory if need be, and keeps other commands from changing its bundles. */
export async function changeBundlesIn<T>(directory: string, change: () => Promise<T>): Promise<T> {
  const { makeDirectory } = await import("../../storage/make-directory.ts");
  const { withFileLock } = await import("../../storage/file-lock.ts");
  await writing(directory, () => makeDirectory(directory, 0o700, "owner"));
  return await withFileLock(directory, async () => {
    // Left by a killed command: keys that nothing uses, and that nobody would think of.
    const left = readdirSync(directory).filter((name) => /\.pem\.tmp-[0-9a-f]{8}$/.test(name));
    for (const name of left) rmSync(path.join(directory, name), { force: true });
    return await change();
  });
}
