/** Validates the settings for failover between the servers of one store. */

import { haModes } from "../../api/observation.ts";
import { UsageError } from "../../api/usage-error.ts";
import { isPostgresUrl } from "../../platform/postgres-url.ts";
import type { HaOptions } from "../../server/node/options.ts";
import { type SettingValues, settingReaders } from "./settings.ts";

/** A shorter lease could end between two renewals, because buckets report whole seconds. */
const leaseMsMin = 5_000;
/** PostgreSQL reports milliseconds. */
const postgresLeaseMsMin = 1_000;
const leaseMsMax = 30 * 60_000;
const singleLeaseMsDefault = 5 * 60_000;

/** @throws UsageError naming the setting */
export function haOptionsOf(settings: SettingValues, storeUrl: string): HaOptions {
  const { text, ms } = settingReaders(settings);
  const mode = text("ha") === "auto" ? "failover" : haModes.find((one) => one === text("ha"));
  if (mode === undefined) {
    throw new UsageError(`ha "${text("ha")}" must be one of ${haModes.join(", ")}, auto`);
  }
  const leaseMs = ms("ha-lease-ttl");
  const shortestMs = isPostgresUrl(storeUrl) ? postgresLeaseMsMin : leaseMsMin;
  if (leaseMs < shortestMs || leaseMs > leaseMsMax) {
    const range = "between 5s and 30m, or on PostgreSQL between 1s and 30m";
    throw new UsageError(`ha-lease-ttl ${text("ha-lease-ttl")} must be ${range}`);
  }
  const singleMs = ms("ha-single-presence-ttl") || singleLeaseMsDefault;
  if (singleMs > leaseMsMax) {
    const provided = text("ha-single-presence-ttl");
    throw new UsageError(`ha-single-presence-ttl ${provided} must be 30m at most`);
  }
  return {
    mode,
    leaseMs: mode === "single" ? Math.max(leaseMsMin, singleMs) : leaseMs,
    self: selfOf(text("self").trim()),
  };
}

/** @throws UsageError */
export function selfOf(text: string): string | undefined {
  if (text === "") return undefined;
  const url = URL.parse(text);
  // The URL is written to the store and shown in errors, so it must contain no secret.
  const isBare = url !== null && `${url.username}${url.password}${url.search}${url.hash}` === "";
  if (isBare && /^(https?:\/\/|unix:\/\/\/)/.test(text)) return text.replace(/\/+$/, "");
  throw new UsageError("self must be a URL such as https://host:9341, without password or query");
}
