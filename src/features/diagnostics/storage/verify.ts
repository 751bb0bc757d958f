/** `lockd verify store`: runs the checks in `checks/` that suit the kind of store. */

import type { EncryptionOptions } from "../../../ports/encryption-options.ts";
import { openPersistentStore, storeEncryption } from "../../../storage/open.ts";
import { locationOf } from "../../../storage/store-location.ts";
import { storeLabel } from "../../../storage/store-url.ts";
import { messageOf, type StoreCheck, type StoreReport, type VerifyOptions } from "./report.ts";

export type { StoreCheck, StoreReport, VerifyOptions } from "./report.ts";

/**
 * Checks that a store's location has what lockd needs. Leaves nothing behind and does not disturb a
 * server that owns the store.
 * @throws invalid_store, the signal's reason
 */
export async function verifyStore(url: string, options: VerifyOptions = {}): Promise<StoreReport> {
  const location = await locationOf(url);
  const store = storeLabel(url);
  if (location.kind === "memory") return { store, provider: "mem", checks: [], passed: true };
  if (location.kind === "log") {
    const found = await (await import("./log-checks.ts")).logChecks(location.url, options);
    const passed = found.checks.every(({ ok }) => ok);
    return { store, provider: location.url.kind, ...found, passed };
  }
  const { diskChecks } = await import("./disk-checks.ts");
  const checks = await diskChecks(location.directory);
  options.signal?.throwIfAborted();
  const isReadable = checks.some(({ name, ok }) => name === "StoredData" && ok);
  if (isReadable) checks.push(...(await cryptoChecks(url, options.encryption ?? {})));
  return { store, provider: "disk", checks, passed: checks.every(({ ok }) => ok) };
}

/** None for a plaintext store. */
async function cryptoChecks(url: string, encryption: EncryptionOptions): Promise<StoreCheck[]> {
  const name = "CryptoRoundTrip";
  try {
    if ((await storeEncryption(url)) === undefined) return [];
    const { checkCrypto } = await import("./encryption-check.ts");
    const inner = await openPersistentStore(url, { accessMode: "shared" });
    return [
      { name, ok: true, info: await checkCrypto(inner, encryption).finally(() => inner.close()) },
    ];
  } catch (error) {
    return [{ name, ok: false, error: messageOf(error) }];
  }
}
