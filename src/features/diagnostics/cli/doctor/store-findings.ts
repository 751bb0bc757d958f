/** Checks the store directory: file system, permissions, integrity and speed. */

import { accessSync, constants } from "node:fs";
import path from "node:path";
import { orUndefined } from "../../../../api/or-undefined.ts";
import { reasonOf } from "../../../../api/usage-error.ts";
import type { ConnectInput } from "../../../../cli/connection/mode.ts";
import { mayCreateStore } from "../../../../cli/connection/store-creation.ts";
import {
  type Finding,
  failFinding,
  okFinding,
  warnFinding,
} from "../../../../cli/output/finding.ts";
import { lostPayloadLines } from "../../../../cli/queue/queue-output.ts";
import { clockAdvice, storeClockProblem } from "../../../../cli/store/store-clock.ts";
import { checkedQueues } from "../../../../client/queue/bulk-calls.ts";
import type { StoreTarget } from "../../../../embedded/existing-store.ts";
import {
  conversionAdvice,
  type FileSystem,
  fileSystemOf,
} from "../../../../platform/files/file-systems.ts";
import { whileResponding } from "../../../../platform/files/mount-calls.ts";
import { messageOf } from "../../../../platform/system-errors.ts";
import { otherLocks, shellWord, withoutSecrets } from "../../../../platform/text.ts";
import type { EncryptionOptions } from "../../../../ports/encryption-options.ts";
import type { LogOptions } from "../../../../ports/persistent-store.ts";
import type { StoreSpace } from "../../../../ports/store-space.ts";
import type { StoreCheck } from "../../../../storage/store-checks.ts";
import { checkKeys } from "../../../encryption/entry.ts";
import { verifyStoreAndTransactions } from "../../embedded/verify-store.ts";
import { namesIn, statOf } from "./config-findings.ts";
import { deniedFinding, permissionFindings } from "./permission-findings.ts";
import { inDoubtFindings, isListening } from "./server-findings.ts";
import { sweepFindings } from "./sweep-findings.ts";

/** Fewer free inodes than this trigger a warning. */
const freeFilesWarn = 10_000;

/** Highest acceptable median time of a synced write; every acquire waits for one. */
export const syncMsWarn = 20;

/** Number of synced writes to measure, and the time limit for all of them. */
const syncWrites = 25;
const syncMsMax = 2_000;
const syncBytes = 512;

/** A probe file older than this cannot belong to a running check. */
const probeAgeMs = 10 * 60_000;

/** Checks a store that is not a shared log. */
export async function storeFindings(
  storeUrl: string,
  encryption: EncryptionOptions = {},
): Promise<Finding[]> {
  const { parseStoreUrl } = await import("../../../../storage/store-url.ts");
  let directory: string;
  try {
    const parsed = parseStoreUrl(storeUrl);
    if (parsed.kind !== "disk") {
      return [
        warnFinding("store", "mem:// forgets everything when its process ends", "use disk:///path"),
      ];
    }
    directory = parsed.directory;
  } catch (error) {
    return [failFinding("store", reasonOf(error), "see lockd verify store --help")];
  }
  const found = statOf(directory);
  if (found === undefined) return [await missingDirectoryFinding(directory)];
  if (!found.isDirectory()) {
    const fix = `correct the path, or name another --store; but ${otherLocks}`;
    return [failFinding("store", `${directory} is not a directory`, fix)];
  }
  const system = await fileSystemOf(directory);
  const ofDisk = [fileSystemFinding(directory, system), await measuredSpace(directory, system)];
  const denied = await deniedFinding(directory);
  // Every other check would only repeat it.
  if (denied !== undefined) return [...ofDisk, denied];
  // Without its keys, every check of what is stored would only repeat that.
  const { findings: keys, opens } = await checkKeys(storeUrl, encryption, { isListening });
  const target = { store: storeUrl, encryption };
  return [
    ...ofDisk,
    ...(await permissionFindings(directory, found)),
    ...keys,
    ...(opens ? checkFindings(storeUrl, (await verifyStoreAndTransactions(target)).checks) : []),
    ...(opens ? await payloadFindings(target) : []),
    ...(await speedFindings(directory)),
    ...leftoverProbes(directory),
  ];
}

/** Undefined unless this user has opened another store in the directory than the one there now. */
export async function vanishedFinding(storeUrl: string): Promise<Finding | undefined> {
  const { parseStoreUrl } = await import("../../../../storage/store-url.ts");
  const url = orUndefined(() => parseStoreUrl(storeUrl));
  if (url?.kind !== "disk") return undefined;
  const { checkMarkers } = await import("../../../../storage/store-markers.ts");
  const fix = "mount the store's file system, unless you have moved or deleted the store";
  try {
    const { warning } = await whileResponding(url.directory, () => checkMarkers(url.directory));
    return warning === undefined ? undefined : warnFinding("store", warning, fix);
  } catch (error) {
    const isHung = (error as { code?: string }).code === "store_unavailable";
    return failFinding("store", reasonOf(error), isHung ? "bring its file server back" : fix);
  }
}

/** Undefined unless other commands refuse the store because it does not exist. */
export async function missingStoreFinding(
  input: ConnectInput,
  url: string,
  log: LogOptions | undefined,
): Promise<Finding | undefined> {
  if (await mayCreateStore(input, url)) return undefined;
  // The checks that follow report any other failure.
  if (!(await (await import("../../../../storage/open.ts")).isMissing(url, log).catch(() => false)))
    return undefined;
  const fix = "check its URL and its mount; lockd verify store checks the place for a new store";
  return failFinding("store", `there is no store at ${withoutSecrets(url)}`, fix);
}

/** Checks the directory that holds a shared log, but not the log itself. */
export async function logDirectoryFindings(directory: string): Promise<Finding[]> {
  const system = await fileSystemOf(directory);
  return [
    system.trait === "network"
      ? okFinding("file system", `${system.name}, shared`)
      : fileSystemFinding(directory, system),
    await measuredSpace(directory, system),
    ...[await deniedFinding(directory)].filter((finding) => finding !== undefined),
    ...leftoverProbes(directory),
  ];
}

export async function missingDirectoryFinding(directory: string): Promise<Finding> {
  const { existingAboveSync } = await import("../../../../platform/files/make-directory.ts");
  const { mistakeInName } = await import("../../../../storage/disk/store-directory.ts");
  const mistake = await mistakeInName(directory);
  if (mistake !== undefined)
    return failFinding("store", `${directory}: ${mistake}`, "write the real path");
  const parent = existingAboveSync(directory);
  try {
    accessSync(parent, constants.W_OK | constants.X_OK);
    return okFinding("store", `${directory} is not there yet; the first command makes it`);
  } catch {
    const text = `${directory} is not there, and ${parent} cannot be written`;
    const fix = `sudo install -d -o "$USER" -m 700 ${shellWord(directory)}`;
    return failFinding("store", text, fix);
  }
}

export function fileSystemFinding(directory: string, system: FileSystem): Finding {
  const { name, trait } = system;
  const what = "file system";
  if (trait === "network") {
    const text = `${directory} is on ${name}, whose locks cannot carry a database`;
    return failFinding(what, text, conversionAdvice(system));
  }
  if (trait === "memory") {
    const text = `${directory} is on ${name}: gone with the next restart, and tokens start anew`;
    return warnFinding(what, text, "move the store to a disk");
  }
  if (trait === "container") {
    const text = `${directory} is on ${name}: gone with the container`;
    return warnFinding(what, text, "mount a volume there");
  }
  if (trait === "fuse") {
    const text = `${directory} is on ${name}: what it promises is up to the program behind it`;
    return warnFinding(what, text, "move the store to a local disk unless you know that it syncs");
  }
  return okFinding(what, `${name}, local`);
}

async function measuredSpace(directory: string, system: FileSystem): Promise<Finding> {
  const { diskSpaceOf } = await import("../../../../storage/disk/reserve.ts");
  return spaceFinding(directory, system, diskSpaceOf(directory));
}

export function spaceFinding(
  directory: string,
  { freeBytes, freeFiles }: FileSystem,
  { leftBytes, warningBytes }: StoreSpace,
): Finding {
  const free = `${(freeBytes / 1024 ** 2).toFixed(0)} MiB free`;
  const fix = `make room: du -xh ${shellWord(directory)} | sort -h | tail`;
  if (leftBytes <= 0) {
    const purge = `${fix}; lockd queue ls; lockd queue purge QUEUE [--finished]`;
    return failFinding("disk space", `${free}: writes of new data will fail`, purge);
  }
  if (freeFiles === 0) return failFinding("disk space", "no file can be made any more", fix);
  if (leftBytes < warningBytes) return warnFinding("disk space", free, fix);
  if (freeFiles !== undefined && freeFiles < freeFilesWarn) {
    return warnFinding("disk space", `only ${freeFiles} files can still be made`, fix);
  }
  return okFinding("disk space", free);
}

/** The checks of `verify store`, as one line when all pass. */
export function checkFindings(storeUrl: string, checks: readonly StoreCheck[]): Finding[] {
  const what = "verify store";
  const again = `lockd verify store --store ${shellWord(withoutSecrets(storeUrl))}`;
  const problems = checks.flatMap(({ name, error, warning, fix = again }) => {
    if (warning !== undefined) return [warnFinding(what, `${name}: ${warning}`, fix)];
    const isNew = error !== undefined && !error.startsWith("not tried, ");
    return isNew ? [failFinding(what, `${name}: ${error}`, fix)] : [];
  });
  const passed = checks.every(({ ok }) => ok)
    ? [okFinding(what, `${checks.length} checks passed`)]
    : [];
  return [...passed, ...problems];
}

/** Looks for a wrong clock, lost payloads, prepared transactions, and a failed sweep. */
export async function payloadFindings({ store, encryption, log }: StoreTarget): Promise<Finding[]> {
  const { storeExists } = await import("../../../../storage/open.ts");
  if (!(await storeExists(store, log).catch(() => false))) return [];
  const { LocalLockd } = await import("../../../../embedded/local-lockd.ts");
  const lockd = new LocalLockd({ store, encryption, log });
  try {
    const fix = "restore them from a backup, or lockd queue dlq purge";
    const payloads = await checkedQueues(lockd.queues, {}).then(
      (queues) => lostPayloadLines(queues).map((line) => failFinding("payloads", line, fix)),
      (error) => [warnFinding("payloads", `not checked: ${reasonOf(error)}`, "see lockd queue ls")],
    );
    const clock = await storeClockProblem(lockd);
    return [
      ...(clock === undefined ? [] : [warnFinding("store clock", clock, clockAdvice)]),
      ...payloads,
      ...(await inDoubtFindings(lockd)),
      ...(await sweepFindings({ store, encryption, log }).catch(() => [])),
    ];
  } finally {
    await lockd.close();
  }
}

async function speedFindings(directory: string): Promise<Finding[]> {
  const { syncedWrites } = await import("../../embedded/synced-writes.ts");
  try {
    const options = { directory, bytes: syncBytes, writesMax: syncWrites, msMax: syncMsMax };
    return [speedFinding(await syncedWrites(options))];
  } catch (error) {
    return [failFinding("sync", messageOf(error), "see the failing checks of lockd verify store")];
  }
}

export function speedFinding(times: readonly number[]): Finding {
  const sorted = [...times].sort((a, b) => a - b);
  const median = sorted[Math.floor(sorted.length / 2)] ?? Number.POSITIVE_INFINITY;
  const text = `a synced write takes ${median.toFixed(1)} ms (median of ${times.length})`;
  if (median <= syncMsWarn) return okFinding("sync", text);
  const slow = `${text}, above ${syncMsWarn} ms: every acquire waits for one`;
  return warnFinding("sync", slow, "use a faster disk; see lockd bench for what it means");
}

/** Finds probe files and directories left by killed checks. */
function leftoverProbes(directory: string): Finding[] {
  // A directory that cannot be listed has already failed verification.
  const names = (namesIn(directory) ?? []).filter((name) => /^\.lockd-(verify|sync)-/.test(name));
  const old = names.filter((name) => {
    const found = statOf(path.join(directory, name));
    return found !== undefined && Date.now() - found.mtimeMs > probeAgeMs;
  });
  if (old.length === 0) return [];
  const files = old.map((name) => shellWord(path.join(directory, name))).join(" ");
  return [warnFinding("leftovers", `${old.length} of checks that were killed`, `rm -r ${files}`)];
}
