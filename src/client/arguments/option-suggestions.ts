/** Suggests the known option that an unknown one was probably meant to be. */
import { nearest } from "../../api/nearest.ts";

/** What other libraries and lockd's protocol call each option, normalised by {@link stem}. */
const synonyms: Readonly<Record<string, string>> = {
  waitMs: "block timeout acquiretimeout maxwait nowait retry retries retrycount retrydelay",
  ttlMs: "duration expire expirein expires expiresin expiry lease leasetime locktimeout stale",
  key: "name resource resources",
  delayMs: "after runat startafter",
  maxAttempts: "attempts maxretries retries retrycount retrylimit",
  dedupeKey: "deduplicationid idempotencykey jobid jobkey singletonkey",
  visibilityMs: "expire expirein lockduration visibilitytimeout",
  byMs: "extendby ttl visibility",
  pageSize: "batchsize limit",
  workers: "concurrency localconcurrency teamconcurrency teamsize",
  retries: "maxretries retrycount",
  failureRetries: "maxretries retries retrycount",
  httpTimeoutMs: "requesttimeout timeout",
  endpoints: "host server servers url",
  store: "connectionstring dir directory path url",
  bundlePath: "bundle",
  autoKeepAlive: "autoextend autorenew keepalive",
  rollback: "abort commit discard",
  signal: "abortsignal",
  lql: "filter query where",
  timeZone: "tz zone",
  cron: "expression pattern schedule",
};

/**
 * Names that are common in a program's own settings, and so cause a warning instead of an error.
 */
export const commonNames: ReadonlySet<string> = new Set([
  "after",
  "attempts",
  "dir",
  "directory",
  "duration",
  "expires",
  "host",
  "jobId",
  "lease",
  "limit",
  "name",
  "path",
  "resource",
  "resources",
  "retries",
  "retry",
  "server",
  "slot",
  "url",
]);

/** Without case, separators and unit: `ttl_seconds` and `ttlMs` are both `ttl`. */
export function stem(name: string): string {
  const unit =
    /(?<=[a-z])(In)?(Ms|MS|Millis|Milliseconds|Secs?|Seconds|Minutes|Hours)$|_(ms|seconds)$/;
  return name.replace(unit, "").toLowerCase().replace(/[_-]/g, "");
}

/** The `known` options that `name` looks meant for; none if it is just something else. */
export function suggestOptions(name: string, known: readonly string[]): readonly string[] {
  const word = stem(name);
  const alike = known.filter(
    (option) => stem(option) === word || synonyms[option]?.split(" ").includes(word),
  );
  if (alike.length > 0) return alike;
  const spellings = known.map((option) => option.toLowerCase());
  const near = nearest(name.toLowerCase(), spellings, name.length < 8 ? 1 : 2);
  return known.filter((option) => option.toLowerCase() === near);
}
