import type { EncryptionOptions } from "./encryption/encryption-options.ts";
import { openLastingStore, storeEncryption } from "./open.ts";
import { parseStoreUrl } from "./store-url.ts";

export interface StoreCheck {
  readonly name: string;
  readonly ok: boolean;
  readonly error?: string;
  /** A remark on a check that passed. */
  readonly info?: string;
}

export interface StoreReport {
  readonly store: string;
  readonly provider: "disk" | "mem";
  readonly checks: readonly StoreCheck[];
  readonly passed: boolean;
}

/**
 * Checks that a store's location has what lockd needs. Leaves nothing behind and does not disturb a
 * server that owns the store.
 * @throws invalid_store
 */
export async function verifyStore(
  url: string,
  encryption: EncryptionOptions = {},
): Promise<StoreReport> {
  const parsed = parseStoreUrl(url);
  if (parsed.kind !== "disk") return { store: url, provider: "mem", checks: [], passed: true };
  const { diskChecks } = await import("./disk/disk-checks.ts");
  const checks = await diskChecks(parsed.directory);
  const isReadable = checks.some(({ name, ok }) => name === "StoredData" && ok);
  if (isReadable) checks.push(...(await cryptoChecks(url, encryption)));
  return { store: url, provider: "disk", checks, passed: checks.every(({ ok }) => ok) };
}

/** None for a plaintext store. */
async function cryptoChecks(url: string, encryption: EncryptionOptions): Promise<StoreCheck[]> {
  const name = "CryptoRoundTrip";
  try {
    if ((await storeEncryption(url)) === undefined) return [];
    const { checkCrypto } = await import("./encryption/crypto-check.ts");
    const bare = await openLastingStore(url, { gear: "shared" });
    return [
      { name, ok: true, info: await checkCrypto(bare, encryption).finally(() => bare.close()) },
    ];
  } catch (error) {
    return [{ name, ok: false, error: error instanceof Error ? error.message : String(error) }];
  }
}
