/** Finds storage keys in the key file or the bundles that the options name. */
import assert from "node:assert";
import { existsSync } from "node:fs";
import path from "node:path";
import { failure } from "../../../api/errors.ts";
import { orUndefined } from "../../../api/or-undefined.ts";
import { UsageError } from "../../../api/usage-error.ts";
import { shellWord } from "../../../platform/text.ts";
import type { EncryptionOptions } from "../../../ports/encryption-options.ts";
import {
  expandPath,
  readBundleFile,
  readPemFile,
  readServer,
} from "../../../security/bundle-file.ts";
import { isEnrolled, usages } from "../../../security/certificate.ts";
import { invalidBundle, parsePem } from "../../../security/pem.ts";
import { isSeparate } from "../../../security/separate-files.ts";
import { type RootKey, type StorageKeys, storageKeysIn } from "../../../security/storage-keys.ts";
import { derivedKey } from "./data-keys.ts";
import type { EncryptionMetadata } from "./encryption-metadata.ts";

interface BundleContent {
  readonly source: string;
  readonly content: string | Uint8Array;
}

function* namedBundles({ bundle = [] }: EncryptionOptions): Generator<BundleContent> {
  for (const named of [bundle].flat()) {
    if (named.includes("-----BEGIN")) yield { source: "(given as PEM)", content: named };
    else yield fromFile(expandPath(named, process.env));
  }
}

function fromFile(source: string): BundleContent {
  return { source, content: readBundleFile(source, "server") };
}

const makeKeyFile = "'lockd auth new storage-key --out FILE'";

/** @throws invalid_bundle */
function keysInFile(file: string): StorageKeys {
  const keys = storageKeysIn(parsePem(readPemFile(file, "the storage key file"), file), file);
  if (keys !== undefined) return keys;
  throw invalidBundle(file, `it has no storage key; for a new store, make one with ${makeKeyFile}`);
}

/**
 * The keys for a new store: those of the key file, or of the first server or CA bundle that is
 * named. Undefined if only client bundles are.
 * @throws invalid_bundle, also for a server bundle without a storage key
 */
export async function keysForNewStore(
  options: EncryptionOptions,
): Promise<StorageKeys | undefined> {
  if (options.keyFile !== undefined) return keysInFile(options.keyFile);
  const { parseCaBundle, parseServerBundle } = await import("../../../security/bundle.ts");
  for (const { source, content } of namedBundles(options)) {
    const ofCa = orUndefined(() => parseCaBundle(content, source))?.storageKeys;
    if (ofCa !== undefined) return ofCa;
    const { storageKeys, leaf } = parseServerBundle(content, source);
    if (storageKeys !== undefined) return storageKeys;
    if (isSeparate(source)) {
      const advice = `name it with --storage-key-file (${makeKeyFile} makes one for a new store)`;
      const detail = `there is no storage key; ${advice}, or say --disable-storage-encryption`;
      throw new UsageError(detail);
    }
    if (leaf.keyUsage?.includes(usages.serverAuth) !== true) continue;
    const advice =
      "reissue with 'lockd auth new server', name one with --storage-key-file, or say " +
      "--disable-storage-encryption";
    throw invalidBundle(source, `it has no storage key; ${advice}`);
  }
  return undefined;
}

/** Undefined also for a user without a home. */
function defaultBundleOf({ defaultBundle: file }: EncryptionOptions): string | undefined {
  if (file === undefined || path.isAbsolute(file)) return file;
  return orUndefined(() => expandPath(file, process.env));
}

interface KeySearch {
  /** Of the first bundle that has any. */
  readonly keys: StorageKeys | undefined;
  readonly source?: string;
  /** What was found where, for a message. */
  readonly report: string;
}

/** Looks in the named bundles, then in the default one. @throws invalid_bundle */
export function searchKeys(options: EncryptionOptions): KeySearch {
  const { keyFile } = options;
  if (keyFile !== undefined) {
    const keys = keysInFile(keyFile);
    return { keys, report: `${keyFile} has only ${keysText(rootKeys(keys).map(({ id }) => id))}` };
  }
  const defaultBundle = defaultBundleOf(options);
  const findings: string[] = [];
  function* bundles(): Generator<BundleContent> {
    yield* namedBundles(options);
    if (defaultBundle === undefined) return;
    if (existsSync(defaultBundle)) yield fromFile(defaultBundle);
    else findings.push(`bundle ${defaultBundle} not found`);
  }
  for (const { source, content } of bundles()) {
    const keys = storageKeysIn(parsePem(content, source), source);
    const ids = keys && rootKeys(keys).map(({ id }) => id);
    findings.push(`bundle ${source} has ${ids ? `only ${keysText(ids)}` : "no storage key"}`);
    if (keys !== undefined) return { keys, source, report: findings.join(", ") };
  }
  return { keys: undefined, report: findings.join(", ") || "no bundle was named" };
}

/**
 * The keys of a bundle that holds all the wanted ones. `what` names the store or backup.
 * @throws store_encrypted, invalid_bundle
 */
export function keysFor(
  what: string,
  keyIds: readonly string[],
  options: EncryptionOptions,
): StorageKeys {
  const { keys, source, report } = searchKeys(options);
  const missing = keyIds.filter((id) => keys === undefined || keyById(keys, id) === undefined);
  if (keys !== undefined && missing.length === 0) return keys;
  const needs = `${what} was written with encryption and needs ${keysText(missing)}`;
  throw failure(
    "store_encrypted",
    `${needs}; ${report}${adviceOnMissingKeys(missing, source, options)}`,
  );
}

/** Names the command that fixes the bundle, if a `ca.pem` nearby has the missing keys. */
function adviceOnMissingKeys(
  missing: readonly string[],
  source: string | undefined,
  options: EncryptionOptions,
): string {
  const defaultBundle = defaultBundleOf(options);
  const bundle = source ?? defaultBundle;
  if (options.keyFile !== undefined || bundle === undefined || !path.isAbsolute(bundle)) return "";
  const beside = (file: string) => path.join(path.dirname(file), "ca.pem");
  const ca = [bundle, defaultBundle ?? bundle].map(beside).find((file) => {
    const keys = orUndefined(() => storageKeysIn(parsePem(fromFile(file).content, file), file));
    return keys !== undefined && missing.every((id) => keyById(keys, id) !== undefined);
  });
  if (ca === undefined) return "";
  // An enrolled bundle takes no key from its CA.
  if (orUndefined(() => isEnrolled(readServer(bundle).leaf))) {
    return `; ${ca} has it: pass it as --storage-key-file`;
  }
  const flags =
    bundle === defaultBundle ? "" : ` --ca-in ${shellWord(ca)} --out ${shellWord(bundle)}`;
  const force = existsSync(bundle) ? " --force" : "";
  return `; ${ca} has it: run lockd auth new server${flags}${force}`;
}

/** A store's own keys, derived from the root keys that its metadata lists; all must be there. */
export function keysOfStore(roots: StorageKeys, { keyIds, salt }: EncryptionMetadata): StorageKeys {
  const [active, ...retired] = keyIds.map((id): RootKey => {
    const root = keyById(roots, id);
    assert(root !== undefined, `the storage key ${id} was found before`);
    return { id, bytes: derivedKey(root.bytes, "lockd/store/v1", salt) };
  });
  assert(active !== undefined, "a key note lists a key");
  return { active, retired };
}

function rootKeys({ active, retired }: StorageKeys): readonly RootKey[] {
  return [active, ...retired];
}

export function keyById(keys: StorageKeys, keyId: string): RootKey | undefined {
  return rootKeys(keys).find(({ id }) => id === keyId);
}

function keysText(ids: readonly string[]): string {
  return `storage ${ids.length === 1 ? "key" : "keys"} ${ids.join(" and ")}`;
}
