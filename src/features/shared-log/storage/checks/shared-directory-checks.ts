/** The checks of `verify store` for a directory that holds a shared log, or is going to. */

import { randomUUID } from "node:crypto";
import path from "node:path";
import { readdir, realpath, statIfAble } from "../../../../platform/files/mount-files.ts";
import {
  mountAbove,
  parseMountInfo,
  readMountInfo,
  staleReadsOf,
} from "../../../../platform/files/mount-table.ts";
import {
  type CheckWarning,
  removeProbe,
  rootExists,
  rootWritable,
  runChecks,
  StoreUnfitError,
} from "../../../../storage/store-checks.ts";
import { FileBlobs } from "../blobs/file-blobs.ts";
import { leftoverMs, StoreProbe } from "../log/create-once.ts";
import { LogRequests } from "../log/log-requests.ts";
import type { LogCheckContext, LogCheckReport } from "./stored-log.ts";

const probeStart = ".lockd-verify-";

const asyncExport =
  "lockd cannot see whether the NFS export is async, which loses acknowledged writes in a crash " +
  "of the file server, so that fencing tokens repeat";

/** Mount options of NFS and SMB. On SMB, `soft` is the default and is left alone. */
const unsafeOptions = [
  ["soft", "a request that times out fails, although it may have been carried out"],
  ["softerr", "a request that times out fails, although it may have been carried out"],
  ["softreval", "cached responses are used while the file server is away"],
  ["nostrictsync", "a sync does not reach the file server's disk"],
] as const;

export async function directoryChecks(
  directory: string,
  run: LogCheckContext,
): Promise<LogCheckReport> {
  const { requests, stored, leaseMs, signal } = run;
  // The probes lie beside the log, because the first blob inside it would make the directory a
  // shared log.
  const root = path.join(directory, probeStart + randomUUID());
  const blobs = new FileBlobs({ label: `disk://${directory}`, root, makeRoot: async () => {} });
  const probe = new StoreProbe(new LogRequests({ ...requests.ports, blobs }), { signal });
  const writing = ["ConditionalPut", "ClockSkew"];
  const checks = await runChecks(
    [
      ["RootExists", () => rootExists(directory)],
      ["RootWritable", () => rootWritable(root)],
      ["ConditionalPut", () => probe.createOnce()],
      ["ClockSkew", async () => probe.clockSkew(leaseMs)],
      ["MountOptions", async () => mountOptions(readMountInfo(), await realpath(directory))],
      ["StoredData", () => stored.check(signal)],
      ["Cleanup", () => removeProbes(root)],
    ],
    (name, failed) =>
      failed === "RootWritable"
        ? writing.includes(name)
        : failed === "RootExists" && name !== "Cleanup",
  );
  return { checks };
}

/** Also removes the old probes of killed checks, except those that belong to another user. */
async function removeProbes(own: string): Promise<undefined> {
  await removeProbe(own);
  const directory = path.dirname(own);
  const names = await readdir(directory).catch(() => []);
  for (const name of names.filter((one) => one.startsWith(probeStart))) {
    const probe = path.join(directory, name);
    const found = await statIfAble(probe);
    if (found && Date.now() - found.mtimeMs > leftoverMs) await removeProbe(probe).catch(() => {});
  }
}

/**
 * Judges the mount of a directory by the text of `/proc/self/mountinfo`.
 * @throws StoreUnfitError
 */
export function mountOptions(mounts: string, directory: string): string | CheckWarning {
  const mount = mountAbove(parseMountInfo(mounts), directory);
  if (mount === undefined) return "not known here; NFS wants a sync export, lookupcache=positive";
  const { point, type, options } = mount;
  const isNfs = /^nfs4?$/.test(type);
  const stale = staleReadsOf(mount);
  if (stale !== undefined) throw new StoreUnfitError(stale.reason, stale.fix);
  const found = unsafeOptions
    .filter(([option]) => options.includes(option) && (isNfs || option !== "soft"))
    .map(([option, why]) => [`with ${option}, ${why}`, `mount ${point} without ${option}`]);
  if (isNfs) found.push([asyncExport, "make sure that the file server exports it with sync"]);
  if (found.length === 0) return `${type}, not NFS`;
  const [warning = "", fix = ""] = [0, 1].map((at) => found.map((one) => one[at]).join("; "));
  return { warning, fix };
}
