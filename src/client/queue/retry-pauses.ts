/** Backoff for the redelivery of a failed message, and for the restart of a failed consumer. */
import { LockdApiError, LockdConfigError, LockdTransportError } from "../../api/errors.ts";
import type { ClientRandom } from "../../platform/client-ports.ts";
import { isProxyResponse } from "../retry/failures.ts";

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

/** The backoff with which a consumer reopens its subscription after failures. */
export interface RestartPolicy {
  /** Consecutive failures that are retried without a pause. Default: 3. */
  immediateRetries: number;
  /** First pause after those. Default: 250. */
  baseMs: number;
  /** Factor by which each pause grows. Default: 2. */
  multiplier: number;
  /** Longest pause. Default: 30 000. */
  maxMs: number;
  /** Most that is randomly added to or taken from a pause. Default: a fifth of the pause. */
  jitterMs: number;
  /** Consecutive failures to tolerate before giving up; 0 (default) for no limit. */
  maxFailures: number;
}

/** Without `jitterMs`, the jitter is a fraction of each pause. */
export type ResolvedRestartPolicy = Omit<RestartPolicy, "jitterMs"> & Partial<RestartPolicy>;

/** Fraction added or taken at random, so that workers do not all return at the same moment. */
const restartJitter = 0.2;

/** For the library's consumers and for long-running commands. */
export const restartDefault: Readonly<ResolvedRestartPolicy> = {
  immediateRetries: 3,
  baseMs: 250,
  multiplier: 2,
  maxMs: 30_000,
  maxFailures: 0,
};

/** A worker's wait during an outage: on an empty queue, only its end shows that all is well. */
export const trialWaitSeconds = 1;

/** Fills in the defaults. @throws LockdConfigError for values out of range */
export function restartPolicy(given: Partial<RestartPolicy> = {}): ResolvedRestartPolicy {
  const policy: ResolvedRestartPolicy = { ...restartDefault };
  for (const name of [...Object.keys(policy), "jitterMs"] as (keyof RestartPolicy)[]) {
    const value = given[name] ?? policy[name];
    if (value === undefined) continue;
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
  { immediateRetries, baseMs, multiplier, maxMs, jitterMs }: ResolvedRestartPolicy,
  random: ClientRandom,
  { failures, error }: { readonly failures: number; readonly error: unknown },
): number {
  // Retry-After counts only from a server that is overloaded or unavailable.
  const isAway = error instanceof LockdApiError && (error.status === 429 || error.status === 503);
  const hintMsMax = Math.max(maxMs, restartDefault.maxMs);
  const hintMs = isAway ? Math.min(error.retryAfterMs ?? 0, hintMsMax) : 0;
  if (failures <= immediateRetries) return hintMs;
  const grown = Math.min(maxMs, baseMs * multiplier ** (failures - immediateRetries - 1));
  const spread = grown + (random.fraction() * 2 - 1) * (jitterMs ?? grown * restartJitter);
  // Mirrored at the maximum: cutting it off would give half of the workers the same pause.
  return Math.max(hintMs, Math.round(spread > maxMs ? 2 * maxMs - spread : spread));
}

/** True when a retry cannot help, because the request itself is refused. */
export function isFatal(error: unknown): boolean {
  if (error instanceof LockdConfigError) return true;
  if (error instanceof LockdTransportError) return error.fatal;
  if (!(error instanceof LockdApiError) || isProxyResponse(error)) return false;
  return error.status === 400 || error.status === 401 || error.status === 403;
}
