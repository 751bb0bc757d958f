/**
 * Identifies a store's physical location, so that a copy of a voter's store cannot vote in its
 * name.
 */
import { randomUUID } from "node:crypto";
import { realpathSync, statSync } from "node:fs";
import path from "node:path";
import { orUndefined } from "../../../api/or-undefined.ts";
import type { BlobSettings } from "../../../ports/blob-settings.ts";
import type { StoreLocation } from "../../../storage/store-location.ts";
import { azureAccess, s3Location } from "../../shared-log/entry.ts";

/** All of these lead to the same bucket; a load balancer at AWS does not. */
const s3OfAws = /^(?!.*\.elb\.)(.*\.)?s3([.-].*)?\.amazonaws\.com(\.cn)?$/;

/** The store must exist. @throws invalid_store, file system errors */
export async function voterLocation(
  location: StoreLocation,
  settings: BlobSettings,
): Promise<string> {
  if (location.kind === "memory") return `mem|${randomUUID()}`;
  if (location.kind === "sqlite") {
    const directory = realpathSync(location.directory);
    const database = path.join(directory, "lockd.db");
    const { ino, birthtimeNs } = statSync(database, { bigint: true });
    return `disk|${directory}|inode=${ino}|born=${reportsBirthTimes(database) ? birthtimeNs : 0}`;
  }
  const { url } = location;
  if (url.kind === "disk") return `disk|${url.directory}`;
  const prefix = `prefix=${url.prefix.slice(0, -1)}`;
  if (url.kind === "postgres") {
    const { host, port, database, schema } = url;
    return `postgres|endpoint=${host}:${port}|database=${database}|schema=${schema}|${prefix}`;
  }
  if (url.kind !== "azure") {
    const chosen = url.host ? undefined : await s3Location({ ...url, region: "any" }, settings);
    const { host = "", pathname = "/" } = chosen?.url ?? {};
    const other = s3OfAws.test(host) ? "" : host + pathname.replace(/\/$/, "");
    return `${url.kind}|endpoint=${url.host ?? other}|bucket=${url.bucket}|${prefix}`;
  }
  const { endpoint } = azureAccess(url, settings).access;
  return `azure|endpoint=${endpoint}|container=${url.container}|${prefix}`;
}

/**
 * Where Node.js may not call `statx`, it reports a file's change time as its birth time. The
 * store's location would then differ after each restart, and the store would lose its vote.
 */
function reportsBirthTimes(file: string): boolean {
  const times = orUndefined(() => statSync(file, { bigint: true }));
  if (times !== undefined && times.birthtimeNs !== times.ctimeNs) return true;
  return path.dirname(file) !== file && reportsBirthTimes(path.dirname(file));
}
