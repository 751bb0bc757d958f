/** The report of `verify store`, and how a list of checks is run to fill it. */

import type { EncryptionOptions } from "../../../ports/encryption-options.ts";
import type { OpenLogOptions } from "../../shared-log/storage/log/log-ports.ts";
export interface StoreCheck {
  readonly name: string;
  readonly ok: boolean;
  readonly error?: string;
  /** A remark on a check that passed. */
  readonly info?: string;
  /** The store works, but this deserves attention. */
  readonly warning?: string;
  /** For the error or the warning, unless its text has the remedy. */
  readonly fix?: string;
}

export interface CheckWarning {
  readonly warning: string;
  readonly fix: string;
}

/** Throws to fail, and may return a remark. */
export type Check = () => Promise<string | CheckWarning | undefined>;

export type NamedCheck = readonly [name: string, check: Check];

/** The store responds, but lockd cannot rely on it. */
export class StoreUnfitError extends Error {
  override readonly name = "StoreUnfit";
  readonly fix: string;

  constructor(message: string, fix: string) {
    super(message);
    this.fix = fix;
  }
}

export async function runCheck(name: string, check: Check): Promise<StoreCheck> {
  try {
    const remark = await check();
    return { name, ok: true, ...(typeof remark === "string" ? { info: remark } : remark) };
  } catch (error) {
    const fix = error instanceof StoreUnfitError ? { fix: error.fix } : {};
    return { name, ok: false, error: messageOf(error), ...fix };
  }
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/**
 * Runs all checks in order.
 * @param needs whether the check `name` is pointless once the check `failed` has this `result`
 */
export async function runChecks(
  checks: readonly NamedCheck[],
  needs: (name: string, failed: string, result: StoreCheck) => boolean,
): Promise<StoreCheck[]> {
  const results: StoreCheck[] = [];
  for (const [name, check] of checks) {
    const broken = results.find((one) => !one.ok && needs(name, one.name, one));
    if (broken === undefined) results.push(await runCheck(name, check));
    else results.push({ name, ok: false, error: `not tried, as ${broken.name} failed` });
  }
  return results;
}

/** Printed as it is, so it holds no secret. */
export interface StoreReport {
  readonly store: string;
  readonly provider: "disk" | "mem" | "s3" | "aws" | "azure" | "postgres";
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
  readonly log?: LogInfo;
  readonly checks: readonly StoreCheck[];
  /** For AWS, when a check has failed. */
  readonly recommended_policy?: object;
  readonly passed: boolean;
}

/** All but `encryption` is only for shared logs. */
export interface VerifyOptions {
  readonly encryption?: EncryptionOptions | undefined;
  readonly log?: OpenLogOptions | undefined;
  /** The lease time of the servers, which has to allow for the store's clocks. */
  readonly leaseMs?: number | undefined;
  readonly msMax?: number | undefined;
  readonly signal?: AbortSignal | undefined;
}

/**
 * The tail of the log as the check found it. The fields are printed as they are in the JSON report.
 */
export interface LogInfo {
  /** 0 if no store was created yet. */
  readonly frame: number;
  readonly checkpoint: number;
  readonly owner?: {
    readonly node: string;
    readonly endpoints: readonly string[];
    /** False once it has been silent for longer than its lease. */
    readonly alive: boolean;
  };
}
