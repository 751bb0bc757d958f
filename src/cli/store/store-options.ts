/** The store that a maintenance command opens itself, and where its keys are. */

import { UsageError } from "../../api/usage-error.ts";
import type { StoreTarget } from "../../embedded/existing-store.ts";
import { shellWord } from "../../platform/text.ts";
import type { LogOptions } from "../../ports/persistent-store.ts";
import { type LoadedConfig, loadConfig } from "../connection/config-file.ts";
import { type ConnectInput, clientConfig, locationText, selectMode } from "../connection/mode.ts";
import { flagSettings, serverStore } from "../serve/settings.ts";
import { commandEncryption } from "./encryption-options.ts";

/** Undefined unless the store is a shared log. @throws invalid_store, UsageError */
export async function logOptionsOf(
  store: string,
  config: LoadedConfig,
  env: NodeJS.ProcessEnv,
  flags: Readonly<Record<string, unknown>> = {},
): Promise<LogOptions | undefined> {
  const { locationOf } = await import("../../storage/store-location.ts");
  if ((await locationOf(store)).kind !== "log") return undefined;
  const { commandBlobSettings } = await import("./blob-settings.ts");
  return { settings: commandBlobSettings(config, env, flagSettings(flags)) };
}

type StoreTargetFlags = Parameters<typeof serverStore>[0] & {
  readonly bundle?: string | undefined;
  readonly "storage-key-file"?: string | undefined;
  readonly "disable-storage-encryption"?: boolean | undefined;
};

/** The store that the server's settings name. @throws UsageError when no store is set */
export async function serverStoreTarget(
  flags: StoreTargetFlags,
  env: NodeJS.ProcessEnv,
): Promise<StoreTarget> {
  const config = await loadConfig(flags.config, env);
  const store = await serverStore(flags, env).catch(async (error: unknown) => {
    if (!(error instanceof UsageError) || !error.message.startsWith("--store is")) throw error;
    throw new UsageError(
      `--store is required (or set LOCKD_STORE); ${await storeInUse(flags, env)}`,
    );
  });
  const { bundle, "storage-key-file": keyFile, "disable-storage-encryption": disabled } = flags;
  const encryption = commandEncryption({ bundle, keyFile, disabled, env, config });
  return { store, encryption, log: await logOptionsOf(store, config, env, flags) };
}

/** Where the commands without a `--store` work, since that is what the user probably means. */
async function storeInUse({ config }: StoreTargetFlags, env: NodeJS.ProcessEnv): Promise<string> {
  const input = { flags: { config }, typed: new Set<string>(), env };
  const mode = selectMode(input, await clientConfig(input));
  return mode.kind === "inline"
    ? `for the store that other commands use here, add --store ${shellWord(locationText(mode))}`
    : `for the store of ${locationText(mode)}, run this on that server's machine`;
}

/** The store that a command opens itself; undefined if it connects to a server instead. */
export async function inlineStoreOf(input: ConnectInput) {
  const config = await clientConfig(input);
  const mode = selectMode(input, config);
  if (mode.kind !== "inline") return undefined;
  const store = mode.storeUrl;
  return { config, mode, store, log: await logOptionsOf(store, config, input.env) };
}
