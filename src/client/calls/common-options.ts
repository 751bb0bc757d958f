/** The options that the library's sessions and the HTTP client share, and their defaults. */

import { LockdConfigError } from "../../api/errors.ts";
import type { AcquireBackoff } from "../../api/transport-call.ts";
import {
  type CommonOptions,
  type Complete,
  systemClientRandom,
} from "../../platform/client-ports.ts";
import { SystemClock } from "../../platform/clock.ts";

/** Timeout of one keepalive: a hung server must not use up the rest of the lease. */
const keepAliveTimeoutMsDefault = 5_000;

/** Milliseconds that closing may spend on releases and running requests. */
export const closeTimeoutMsDefault = 5_000;

/** Backoff between two attempts of an acquire, and retries after a transport failure. */
const backoffDefault = { baseMs: 1_000, maxMs: 5_000, multiplier: 1.2, jitterMs: 100 };
const failureRetriesDefault = 5;

export interface ResolvedCommonOptions extends Complete<CommonOptions> {
  readonly backoff: AcquireBackoff;
}

/** @throws LockdConfigError for values that make no sense */
export function resolveCommonOptions(options: CommonOptions): ResolvedCommonOptions {
  const { failureRetries = failureRetriesDefault } = options;
  const closeTimeoutMs = timeLimit(options, "closeTimeoutMs") ?? closeTimeoutMsDefault;
  const keepAliveMs = timeLimit(options, "keepAliveTimeoutMs") ?? keepAliveTimeoutMsDefault;
  return {
    closeTimeoutMs,
    keepAliveTimeoutMs: Math.min(keepAliveMs, closeTimeoutMs),
    failureRetries,
    backoff: { ...backoffDefault, failureRetries },
    clock: options.clock ?? new SystemClock(),
    random: options.random ?? systemClientRandom,
  };
}

/** The option `name`, if it is given. @throws LockdConfigError unless it is a number above 0 */
export function timeLimit<Name extends string>(
  options: { readonly [name in Name]?: number | undefined },
  name: Name,
): number | undefined {
  const value = options[name];
  if (value === undefined || (typeof value === "number" && value > 0)) return value;
  throw new LockdConfigError("invalid_option", `${name} must be a number above 0`);
}
