/** Backoff for the redelivery of a failed message, and for the restart of a failed consumer. */
import { LockdApiError, LockdConfigError, LockdTransportError } from "../../api/errors.ts";
import type { ClientRandom } from "../../platform/client-ports.ts";
import { retryHintMsMax } from "../retry/backoff.ts";
import type { RestartPolicy } from "./consumer-types.ts";

/**
 * Milliseconds after the first failure of a message, their growth, and the longest pause: its five
 * attempts are spread over a quarter of an hour, so that an outage does not use them up.
 */
const redeliveryMsFirst = 10_000;
const redeliveryGrowth = 4;
const redeliveryMsMax = 900_000;

/** Fraction added at random, so that messages that failed together do not return together. */
const redeliveryJitter = 0.2;

/** Milliseconds before a message that has failed so many times is delivered again. */
export function redeliveryPauseMs(failures: number, random: ClientRandom): number {
  const grown = redeliveryMsFirst * redeliveryGrowth ** (failures - 1);
  return Math.min(redeliveryMsMax, grown * (1 + random.fraction() * redeliveryJitter));
}

const restartDefault: Readonly<RestartPolicy> = {
  immediateRetries: 3,
  baseMs: 250,
  multiplier: 2,
  maxMs: 300_000,
  jitterMs: 0,
  maxFailures: 0,
};

/** Fills in the defaults. @throws LockdConfigError for values out of range */
export function restartPolicy(given: Partial<RestartPolicy> = {}): RestartPolicy {
  const policy: RestartPolicy = { ...restartDefault };
  for (const name of Object.keys(policy) as (keyof RestartPolicy)[]) {
    const value = given[name] ?? policy[name];
    const least = name === "baseMs" || name === "multiplier" || name === "maxMs" ? 1 : 0;
    if (typeof value !== "number" || !(value >= least)) {
      const message = `restart.${name} must be a number of at least ${least}`;
      throw new LockdConfigError("invalid_option", message);
    }
    policy[name] = value;
  }
  return policy;
}

/** Milliseconds before the next try after so many failures in a row, the last one `error`. */
export function restartPauseMs(
  { immediateRetries, baseMs, multiplier, maxMs, jitterMs }: RestartPolicy,
  random: ClientRandom,
  { failures, error }: { readonly failures: number; readonly error: unknown },
): number {
  // Retry-After counts only from a server that is overloaded or unavailable.
  const isAway = error instanceof LockdApiError && (error.status === 429 || error.status === 503);
  const hintMs = isAway ? Math.min(error.retryAfterMs ?? 0, retryHintMsMax) : 0;
  if (failures <= immediateRetries) return hintMs;
  const grown = baseMs * multiplier ** (failures - immediateRetries - 1);
  const jitter = (random.fraction() * 2 - 1) * jitterMs;
  return Math.max(hintMs, Math.min(maxMs, Math.min(maxMs, grown) + jitter));
}

/** True when a retry cannot help, because the request itself is refused. */
export function isFatal(error: unknown): boolean {
  if (error instanceof LockdConfigError) return true;
  if (error instanceof LockdTransportError) return error.fatal;
  if (!(error instanceof LockdApiError)) return false;
  // An error page from a proxy (code `http_400`) does not prove that the request is wrong.
  if (error.status === 400) return !error.code.startsWith("http_");
  return error.status === 401 || error.status === 403;
}
