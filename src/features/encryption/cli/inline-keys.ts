/** Where a command that opens a store itself looks for the store's key. */

import path from "node:path";
import { orUndefined } from "../../../api/or-undefined.ts";
import type { LoadedConfig } from "../../../cli/connection/config-file.ts";
import type { ConnectInput, Variables } from "../../../cli/connection/mode.ts";
import { commandEncryption } from "../../../cli/store/encryption-options.ts";
import { expandHome } from "../../../platform/files/home-directory.ts";
import { firstGiven } from "../../../platform/values.ts";
import type { EncryptionOptions } from "../../../ports/encryption-options.ts";
import { isSeparate } from "../../../security/separate-files.ts";

export interface InlineKeys {
  readonly encryption: EncryptionOptions;
  readonly variables: Variables;
  /** The bundle that was named, if it is a client's and so of no use here. */
  readonly ignored: string | undefined;
}

/**
 * Ignores `LOCKD_CLIENT_BUNDLE` and `client.bundle`, which are for connecting to servers.
 * @throws UsageError, invalid_bundle
 */
export async function inlineKeys(
  { flags, env }: ConnectInput,
  config: LoadedConfig,
): Promise<InlineKeys> {
  const { store, bundle: ofContext, "storage-key-file": ownKey } = config.context?.settings ?? {};
  const provided = firstGiven(flags.bundle, store === undefined ? undefined : ofContext);
  const file = provided === undefined ? undefined : path.resolve(expandHome(provided, env));
  const bundle = file !== undefined && (await isServerBundle(file)) ? file : undefined;
  const keyFile = firstGiven(flags["storage-key-file"], ownKey);
  const disabled = flags["disable-storage-encryption"];
  const encryption = commandEncryption({ bundle, keyFile, disabled, env, config });
  const [named] = [encryption.bundle ?? []].flat();
  const keys = { encryption, ignored: bundle === undefined ? file : undefined };
  if (encryption.keyFile !== undefined) {
    return { ...keys, variables: { LOCKD_STORAGE_KEY_FILE: encryption.keyFile } };
  }
  if (named === undefined || encryption.disabled === true) return { ...keys, variables: {} };
  // Leave `~` and `$VAR` alone; the command that reads the variable expands them.
  const anywhere = /^[~$]/.test(named) ? named : path.resolve(named);
  return { ...keys, variables: { LOCKD_BUNDLE: anywhere } };
}

/**
 * True if the file can supply storage keys. A client bundle, perhaps from a shell alias, must not
 * override the server bundle of the settings.
 */
async function isServerBundle(file: string): Promise<boolean> {
  if (isSeparate(file)) return false;
  const { parseCaBundle, parseServerBundle } = await import("../../../security/bundle.ts");
  const { readBundleFile } = await import("../../../security/bundle-file.ts");
  const { mayBeUsedFor } = await import("../../../security/certificate.ts");
  const content = readBundleFile(file, "server");
  // A CA's file holds the storage keys too, and may be all that is left on a new machine.
  if (orUndefined(() => parseCaBundle(content, file).storageKeys) !== undefined) return true;
  const { storageKeys, leaf } = parseServerBundle(content, file);
  return storageKeys !== undefined || mayBeUsedFor(leaf, "serverAuth");
}
