/**
 * The part of the store's mark that is read before anything is written: the oldest version of lockd
 * that may open the store. The engine owns the rest (`engine/records/store-mark.ts`).
 */
import { failure } from "../api/errors.ts";
import { orUndefined } from "../api/or-undefined.ts";
import { isAtLeast } from "../api/versions.ts";
import type { Cipher } from "./store-encryption.ts";

/** The version in `package.json`, which a program that bundles the library does not have. */
export const lockdVersion = "0.9.0";

export const markName = ".lockd/restored";

export function isNeededVersion(value: unknown): value is string {
  return typeof value === "string" && /^\d+\.\d+\.\d+$/.test(value);
}

/** Why this lockd must not use what needs that version; undefined if it may. */
export function versionRefusal(subject: string, needs: unknown): string | undefined {
  if (!isNeededVersion(needs) || isAtLeast(lockdVersion, needs)) return undefined;
  return `${subject} needs lockd ${needs} or later; this is lockd ${lockdVersion}`;
}

/** @throws store_version_unknown */
export function refuseIfNewer(label: string, needs: unknown): void {
  const refusal = versionRefusal(label, needs);
  if (refusal !== undefined) throw failure("store_version_unknown", refusal);
}

/**
 * Checks a mark as it is stored. A damaged one passes, because the engine reports that.
 * @throws store_version_unknown
 */
export function checkStoredMark(label: string, bytes?: Uint8Array, cipher?: Cipher): void {
  if (bytes === undefined) return;
  const text = () => Buffer.from(cipher?.decrypt(markName, bytes) ?? bytes).toString();
  refuseIfNewer(
    label,
    orUndefined(() => JSON.parse(text()).needs),
  );
}
