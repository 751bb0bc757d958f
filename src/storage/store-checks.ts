/** How a list of checks of a store is run, and the checks that every directory gets. */

import path from "node:path";
import { mkdir, rm, stat, writeFile } from "../platform/files/mount-files.ts";
import { unless } from "../platform/files/sqlite-failure.ts";
import { messageOf } from "../platform/system-errors.ts";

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

export async function rootExists(directory: string): Promise<undefined> {
  const found = await stat(directory).catch(unless("ENOENT"));
  if (!found) throw new Error(`${directory} is not there; the first command that uses it makes it`);
  if (!found.isDirectory()) throw new Error(`${directory} is not a directory`);
}

export async function rootWritable(probe: string): Promise<undefined> {
  await mkdir(probe, { mode: 0o700 });
  await writeFile(path.join(probe, "write"), "probe", { mode: 0o600, flush: true });
  await rm(path.join(probe, "write"));
}

export async function removeProbe(probe: string): Promise<undefined> {
  await rm(probe, { recursive: true, force: true });
}
