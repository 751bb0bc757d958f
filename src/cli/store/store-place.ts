/** The store that a maintenance command opens itself, and where its keys are. */
import type { EncryptionOptions } from "../../storage/encryption/encryption-options.ts";
import { loadConfig } from "../connection/config-file.ts";
import { commandEncryption } from "../serve/encryption-plan.ts";
import { serverStore } from "../serve/settings.ts";

export interface StorePlace {
  /** Store URL. */
  readonly store: string;
  readonly encryption: EncryptionOptions;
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
  return { store, encryption: commandEncryption({ bundle, disabled, env, config }) };
}
