/** `lockd verify store`: runs the checks that suit the kind of store. */

import { messageOf } from "../../../platform/system-errors.ts";
import type { EncryptionOptions } from "../../../ports/encryption-options.ts";
import { openPersistentStore, storeEncryption } from "../../../storage/open.ts";
import { runCheck, type StoreCheck } from "../../../storage/store-checks.ts";
import { locationOf } from "../../../storage/store-location.ts";
import { storeLabel } from "../../../storage/store-url.ts";
import { checkCrypto } from "../../encryption/entry.ts";
import { type LogCheckOptions, type LogCheckReport, logChecks } from "../../shared-log/entry.ts";

export interface StoreReport extends LogCheckReport {
  /** Its URL without secrets. */
  readonly store: string;
  readonly provider: "disk" | "mem" | "s3" | "aws" | "azure" | "postgres";
  readonly passed: boolean;
}

/** All but `encryption` and `signal` is only for shared logs. */
export interface VerifyOptions extends LogCheckOptions {
  readonly encryption?: EncryptionOptions | undefined;
}

const cryptoName = "CryptoRoundTrip";

/**
 * Checks that a store's location has what lockd needs. Leaves nothing behind and does not disturb a
 * server that owns the store.
 * @throws invalid_store, the signal's reason
 */
export async function verifyStore(url: string, options: VerifyOptions = {}): Promise<StoreReport> {
  const location = await locationOf(url);
  const store = storeLabel(url);
  const { encryption = {} } = options;
  if (location.kind === "memory") return { store, provider: "mem", checks: [], passed: true };
  if (location.kind === "log") {
    const found = await logChecks(location.url, options, async (inner, leftMs) =>
      inner.encryptionMetadata === undefined
        ? []
        : [await runCheck(cryptoName, () => checkCrypto(inner, encryption, leftMs / 3))],
    );
    const passed = found.checks.every(({ ok }) => ok);
    return { store, provider: location.url.kind, ...found, passed };
  }
  const { diskChecks } = await import("./disk-checks.ts");
  const checks = await diskChecks(location.directory);
  options.signal?.throwIfAborted();
  const isReadable = checks.some(({ name, ok }) => name === "StoredData" && ok);
  if (isReadable) checks.push(...(await cryptoChecks(url, encryption)));
  return { store, provider: "disk", checks, passed: checks.every(({ ok }) => ok) };
}

/** None for a plaintext store. */
async function cryptoChecks(url: string, encryption: EncryptionOptions): Promise<StoreCheck[]> {
  try {
    if ((await storeEncryption(url)) === undefined) return [];
    const inner = await openPersistentStore(url, { accessMode: "multi-process" });
    return [
      {
        name: cryptoName,
        ok: true,
        info: await checkCrypto(inner, encryption).finally(() => inner.close()),
      },
    ];
  } catch (error) {
    return [{ name: cryptoName, ok: false, error: messageOf(error) }];
  }
}
