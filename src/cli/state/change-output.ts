/** Output of the commands that change a state, including dry runs. */

import { failure } from "../../api/errors.ts";
import type { CasConditions, LeaseAddress, UpdateResult } from "../../api/keys.ts";
import type { Lockd, LockdCall } from "../../api/lockd.ts";
import { exportLine } from "../output/eval-output.ts";
import { type FormatFlags, fieldLines, formatOf, writeResult } from "../output/output.ts";
import { asLines } from "../output/plain-text.ts";

export interface Change {
  readonly version: number;
  readonly bytes?: number;
  readonly etag?: string;
}

/** A staged change as `name: value` lines, or as assignments for `eval`. */
export function changeLines(output: string, change: Change): string {
  if (output === "env") {
    const version = exportLine("LOCKD_CLIENT_VERSION", change.version);
    return asLines([version, exportLine("LOCKD_CLIENT_ETAG", change.etag ?? "")]);
  }
  return fieldLines(change);
}

/** Prints what update, mutate and set staged. */
export async function writeChange(flags: FormatFlags, result: UpdateResult): Promise<void> {
  const change = { version: result.newVersion, bytes: result.bytes, etag: result.newStateEtag };
  await writeResult(flags, change, changeLines(formatOf(flags), change));
}

/** Dry run: prints what would be removed. @throws lease errors, version_conflict, etag_mismatch */
export async function writeWouldRemove(
  lockd: Lockd,
  { ifVersion, ifStateEtag, ...lease }: LeaseAddress & CasConditions,
  call: LockdCall,
  flags: FormatFlags,
): Promise<void> {
  const { exists, version, etag, size, body } = await lockd.get(lease, call);
  if (!(body instanceof Uint8Array)) await body.close();
  if (ifVersion !== undefined && Number(ifVersion) !== version) {
    throw failure("version_conflict", `the state has version ${version}, not ${ifVersion}`);
  }
  if (ifStateEtag !== undefined && ifStateEtag !== etag) {
    throw failure("etag_mismatch", `the state has another etag: ${etag}`);
  }
  const text = exists
    ? asLines(`would be removed: the state of version ${version}, ${size} bytes`)
    : "there is no state: nothing would be removed\n";
  await writeDryRun(flags, { removed: exists, version, bytes: size }, text);
}

/** Output of a dry run; for `eval` it is a shell comment, so that no variable changes. */
export async function writeDryRun(flags: FormatFlags, json: object, text: string): Promise<void> {
  const shown = formatOf(flags) === "text" ? text : text.replace(/^(?=.)/gm, "# ");
  await writeResult(flags, { dry_run: true, ...json }, shown);
}
