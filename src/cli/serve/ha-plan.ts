/** The settings of servers that share a store. */
import { hostname } from "node:os";
import { haModes } from "../../api/observation.ts";
import { UsageError } from "../usage-error.ts";
import { readers, type SettingValues } from "./settings.ts";

const leaseMsMin = 5_000;
const leaseMsMax = 30 * 60_000;
const singleLeaseMsDefault = 5 * 60_000;

export type HaPlan = ReturnType<typeof haPlan>;

/** @throws UsageError naming the setting */
export function haPlan(settings: SettingValues) {
  const { text, ms } = readers(settings);
  const mode = text("ha") === "auto" ? "failover" : haModes.find((one) => one === text("ha"));
  if (mode === undefined) {
    throw new UsageError(`ha "${text("ha")}" must be one of ${haModes.join(", ")}, auto`);
  }
  const leaseMs = ms("ha-lease-ttl");
  if (leaseMs < leaseMsMin || leaseMs > leaseMsMax) {
    throw new UsageError(`ha-lease-ttl ${text("ha-lease-ttl")} must be between 5s and 30m`);
  }
  const singleMs = ms("ha-single-presence-ttl") || singleLeaseMsDefault;
  if (singleMs > leaseMsMax) {
    const given = text("ha-single-presence-ttl");
    throw new UsageError(`ha-single-presence-ttl ${given} must be 30m at most`);
  }
  return {
    mode,
    // A shorter lease could end between two renewals, as stores tell whole seconds.
    leaseMs: mode === "single" ? Math.max(leaseMsMin, singleMs) : leaseMs,
    self: selfOf(text("self").trim()),
  };
}

function selfOf(text: string): string | undefined {
  if (text === "") return undefined;
  const url = URL.parse(text);
  // It is written to the store and shown in errors, so it must hold no secret.
  const isBare = url !== null && `${url.username}${url.password}${url.search}${url.hash}` === "";
  if (isBare && /^(https?:\/\/|unix:\/\/\/)/.test(text)) return text.replace(/\/+$/, "");
  throw new UsageError("self must be a URL such as https://host:9341, without password or query");
}

/** Where others reach a server that listens at `endpoint`. */
export function reachableAt(endpoint: string): string {
  return endpoint.replace(/^(https?:\/\/)(0\.0\.0\.0|\[::\])(?=:)/, `$1${hostname()}`);
}

/**
 * The fields of a warning if the owner's clients could not use this standby. It is no refusal: a
 * leaked CA is replaced this way, and the owner may have reloaded its bundle since its claim.
 */
export function caMismatch(own: readonly string[], owners: readonly string[] | undefined) {
  if (owners === undefined || own.length + owners.length === 0) return undefined;
  if (own.some((ca) => owners.includes(ca))) return undefined;
  const fix =
    owners.length === 0
      ? "start this server with --disable-mtls"
      : "give this server a --bundle from the owner's CA (lockd auth new server)";
  return {
    ca: own.join() || "no TLS",
    owner_ca: owners.join() || "no TLS",
    effect: "the owner's clients will fail once this server takes over",
    advice: `unless you are changing the CA, ${fix}`,
  };
}
