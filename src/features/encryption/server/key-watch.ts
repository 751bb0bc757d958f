/**
 * A server uses the storage keys that it started with, even if its bundle changes later. This
 * compares the two, to warn of a store that would not open after a restart.
 */

import { reasonOf } from "../../../api/usage-error.ts";
import type { EncryptionOptions } from "../../../ports/encryption-options.ts";
import type { Store } from "../../../ports/store.ts";
import type { StoreEncryption } from "../../../ports/store-encryption.ts";
import type { Telemetry } from "../../../ports/telemetry.ts";

const sys = "storage.backend.core";

export async function watchKeys(
  store: Pick<StoreEncryption, "keys" | "retiredKeysInUse">,
  options: EncryptionOptions,
) {
  const { keyById, searchKeys } = await import("../storage/find-keys.ts");
  const { active, retired } = store.keys;
  const needed = () => [active, ...(store.retiredKeysInUse() > 0 ? retired : [])];
  /** The keys that the next start would find. A broken bundle is reported by its own reload. */
  const search = () => {
    try {
      return searchKeys(options);
    } catch (error) {
      return options.keyFile ? { keys: undefined, report: reasonOf(error) } : undefined;
    }
  };
  return {
    /** Includes the key in use, if the bundle now has a different active key. */
    retiredKeysInUse(): number {
      const { keys } = search() ?? store;
      return needed().filter(({ id }) => id !== keys?.active.id).length;
    },
    logChanges(telemetry: Telemetry): void {
      const found = search();
      if (found === undefined) return;
      const { keys, report } = found;
      const missing = needed().filter(({ id }) => keys === undefined || !keyById(keys, id));
      if (missing.length > 0) {
        telemetry.error(sys, "storage.key.missing", {
          key_id: missing.map(({ id }) => id).join(),
          error: report,
          advice: "put the key back into its file; without it the store will not open again",
        });
      } else if (keys?.active.id !== active.id) {
        telemetry.warn(sys, "storage.key.restart_needed", {
          key_id: active.id,
          new_key_id: keys?.active.id,
          advice:
            "restart the server to use the new storage key; the store still needs the old one",
        });
      }
    },
  };
}

/** @throws invalid_bundle for a bundle without a storage key, unless encryption is off */
export async function hasStorageKey(options: EncryptionOptions): Promise<boolean> {
  if ((options.keyFile ?? options.bundle) === undefined || options.disabled === true) return false;
  const { keysForNewStore } = await import("../storage/find-keys.ts");
  return (await keysForNewStore(options)) !== undefined;
}

/** Logs the key of an encrypted store, or warns of a plaintext store that could have one. */
export async function logEncryption(
  { label, encryption }: Store,
  options: EncryptionOptions,
  telemetry: Telemetry,
): Promise<void> {
  // The bundle may be unreadable by the time of a takeover; a plaintext store does not need it.
  const hasKey = await hasStorageKey(options).catch(() => false);
  if (encryption !== undefined) {
    const { active, retired } = encryption.keys;
    const fields = { key_id: active.id, retired_keys_in_use: retired.length };
    telemetry.info(sys, "storage.encrypted", fields);
  } else if (hasKey && !label.startsWith("mem:")) {
    const advice = "the store is not encrypted; stop the server and run `lockd encrypt`";
    telemetry.warn(sys, "storage.plaintext", { store: label, advice });
  }
}
