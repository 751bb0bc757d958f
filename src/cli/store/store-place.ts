/** The store that a maintenance command opens itself, and where its keys are. */
import { statSync } from "node:fs";
import path from "node:path";
import { failure } from "../../api/errors.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import type { EncryptionOptions } from "../../storage/encryption/encryption-options.ts";
import type { LogOptions } from "../../storage/lasting-store.ts";
import { type LoadedConfig, loadConfig } from "../connection/config-file.ts";
import { commandEncryption } from "../serve/encryption-plan.ts";
import { serverStore, typedSettings } from "../serve/settings.ts";

export interface StorePlace {
  /** Store URL. */
  readonly store: string;
  readonly encryption: EncryptionOptions;
  readonly log?: LogOptions | undefined;
}

/** Undefined unless the store is a shared log. @throws invalid_store, UsageError */
export async function logOptionsOf(
  store: string,
  config: LoadedConfig,
  env: NodeJS.ProcessEnv,
  flags: Readonly<Record<string, unknown>> = {},
): Promise<LogOptions | undefined> {
  const { locationOf } = await import("../../storage/store-place.ts");
  if ((await locationOf(store)).kind !== "log") return undefined;
  const { commandBlobSettings } = await import("./blob-settings.ts");
  return { settings: commandBlobSettings(config, env, typedSettings(flags)) };
}

/** For commands that must not create the store by opening it. @throws not_found, store errors */
export async function requireStore(store: string, log: LogOptions | undefined): Promise<void> {
  const { storeExists } = await import("../../storage/open.ts");
  if (await storeExists(store, log)) return;
  const { parseStoreUrl, storeLabel } = await import("../../storage/store-url.ts");
  const url = parseStoreUrl(store);
  // A directory that this user cannot search may hold a store; opening it reports the real cause.
  if (url.kind === "disk" && !canSearch(url.directory)) return;
  const problem =
    url.kind === "memory"
      ? "the store exists only in its server's memory; name that server with --server"
      : "there is no store yet; name an existing one with --store";
  throw failure("not_found", `${storeLabel(store)}: ${problem}`);
}

function canSearch(directory: string): boolean {
  const look = () => statSync(path.join(directory, "lockd.db"), { throwIfNoEntry: false }) ?? true;
  return orUndefined(look) !== undefined;
}

type PlaceFlags = Parameters<typeof serverStore>[0] & {
  readonly bundle?: string | undefined;
  readonly "disable-storage-encryption"?: boolean | undefined;
};

/** By the server's settings. @throws UsageError when no store is set */
export async function serverPlace(flags: PlaceFlags, env: NodeJS.ProcessEnv): Promise<StorePlace> {
  const store = await serverStore(flags, env);
  const config = await loadConfig(flags.config, env);
  const { bundle, "disable-storage-encryption": disabled } = flags;
  const encryption = commandEncryption({ bundle, disabled, env, config });
  return { store, encryption, log: await logOptionsOf(store, config, env, flags) };
}
