import type { EncryptionOptions } from "./encryption/encryption-options.ts";
import type { LogOptions } from "./lasting-store.ts";
import type { LogFacts } from "./log/stored-log.ts";
import { openLastingStore, storeEncryption } from "./open.ts";
import { messageOf, type StoreCheck } from "./run-checks.ts";
import { locationOf } from "./store-place.ts";
import { storeLabel } from "./store-url.ts";

export type { StoreCheck } from "./run-checks.ts";

/** Printed as it is, so it holds no secret. */
export interface StoreReport {
  readonly store: string;
  readonly provider: "disk" | "mem" | "s3" | "aws" | "azure";
  readonly endpoint?: string;
  readonly insecure?: boolean;
  /** On Azure, the container. */
  readonly bucket?: string;
  readonly prefix?: string;
  readonly credentials?: {
    /** On Azure, the account. */
    readonly access_key: string;
    readonly has_secret: boolean;
    readonly source: string;
  };
  readonly hint?: string;
  readonly log?: LogFacts;
  readonly checks: readonly StoreCheck[];
  /** For AWS, when a check has failed. */
  readonly recommended_policy?: object;
  readonly passed: boolean;
}

/** All but `encryption` is only for shared logs. */
export interface VerifyOptions {
  readonly encryption?: EncryptionOptions | undefined;
  readonly log?: LogOptions | undefined;
  /** The lease time of the servers, which has to allow for the store's clocks. */
  readonly leaseMs?: number | undefined;
  readonly msMax?: number | undefined;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Checks that a store's location has what lockd needs. Leaves nothing behind and does not disturb a
 * server that owns the store.
 * @throws invalid_store, the signal's reason
 */
export async function verifyStore(url: string, options: VerifyOptions = {}): Promise<StoreReport> {
  const place = await locationOf(url);
  const store = storeLabel(url);
  if (place.kind === "memory") return { store, provider: "mem", checks: [], passed: true };
  if (place.kind === "log") {
    const found = await (await import("./log/log-checks.ts")).logChecks(place.url, options);
    const passed = found.checks.every(({ ok }) => ok);
    return { store, provider: place.url.kind, ...found, passed };
  }
  const { diskChecks } = await import("./disk/disk-checks.ts");
  const checks = await diskChecks(place.directory);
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
    const { checkCrypto } = await import("./encryption/crypto-check.ts");
    const bare = await openLastingStore(url, { gear: "shared" });
    return [
      { name, ok: true, info: await checkCrypto(bare, encryption).finally(() => bare.close()) },
    ];
  } catch (error) {
    return [{ name, ok: false, error: messageOf(error) }];
  }
}
