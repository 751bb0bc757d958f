/**
 * What other features use of the shared log: where a bucket is, and the checks of its store. What
 * needs the log's code or an SDK is loaded when it is called.
 */
import type { BlobSettings } from "../../ports/blob-settings.ts";
import type { LogUrl, S3Url } from "../../storage/store-url.ts";
import type { ContentChecks, LogCheckOptions } from "./storage/checks/log-checks.ts";
import type { LogCheckReport, LogInfo } from "./storage/checks/stored-log.ts";
import type { TimedWritesOptions } from "./storage/checks/timed-writes.ts";

export { azureAccess } from "./storage/blobs/azure-access.ts";
export type { LogCheckOptions, LogCheckReport, LogInfo };

/** The endpoint, region and bucket that a URL and the settings lead to. @throws invalid_store */
export async function s3Location(url: S3Url, settings: BlobSettings) {
  return (await import("./storage/blobs/s3-location.ts")).s3Location(url, settings);
}

/** The checks of `verify store`. @throws invalid_store, the signal's reason */
export async function logChecks(
  url: LogUrl,
  options: LogCheckOptions,
  contentChecks: ContentChecks,
): Promise<LogCheckReport> {
  return (await import("./storage/checks/log-checks.ts")).logChecks(url, options, contentChecks);
}

/** The milliseconds of each of a series of bare writes to the log's store. */
export async function timedWrites(url: LogUrl, options: TimedWritesOptions): Promise<number[]> {
  return (await import("./storage/checks/timed-writes.ts")).timedWrites(url, options);
}
