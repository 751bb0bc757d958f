import {
  type AcquireBackoff,
  acquireBackoffDefault,
  closeTimeoutMsDefault,
  failureRetriesDefault,
  keepAliveTimeoutMsDefault,
} from "../api/carrier-call.ts";
import { LockdConfigError } from "../api/errors.ts";
import { type Complete, systemClientRandom } from "../host/client-ports.ts";
import { SystemClock } from "../host/clock.ts";
import { positiveMs } from "./call-options.ts";
import type { ClientLogger, SessionOptions } from "./types.ts";

/** Milliseconds for acquire and the first read of acquireForUpdate together. */
const forUpdateTimeoutMsDefault = 900_000;

/** Validated, with defaults filled in. */
export interface ResolvedSessionOptions extends Complete<SessionOptions> {
  readonly backoff: AcquireBackoff;
}

const silentLogger: ClientLogger = { debug() {}, warn() {} };

/** @throws LockdConfigError for values that make no sense */
export function resolveSessionOptions(options: SessionOptions): ResolvedSessionOptions {
  const {
    closeTimeoutMs = closeTimeoutMsDefault,
    failureRetries = failureRetriesDefault,
    keepAliveTimeoutMs = keepAliveTimeoutMsDefault,
    forUpdateTimeoutMs = forUpdateTimeoutMsDefault,
  } = options;
  const limits = { closeTimeoutMs, keepAliveTimeoutMs, forUpdateTimeoutMs };
  for (const [name, value] of Object.entries(limits)) positiveMs(name, value);
  return {
    ...limits,
    keepAliveTimeoutMs: Math.min(keepAliveTimeoutMs, closeTimeoutMs),
    namespace: checkedNamespace(options.namespace ?? "default"),
    failureRetries,
    backoff: { ...acquireBackoffDefault, failureRetries },
    drainAware: options.drainAware ?? true,
    logger: options.logger ?? silentLogger,
    clock: options.clock ?? new SystemClock(),
    random: options.random ?? systemClientRandom,
  };
}

/** The normal form of a namespace. @throws LockdConfigError */
export function checkedNamespace(text: string): string {
  const name = text.trim().toLowerCase();
  if (/^[a-z0-9_-][a-z0-9._-]{0,127}$/.test(name)) return name;
  throw new LockdConfigError(
    "invalid_namespace",
    `namespace "${text}" must be 1 to 128 of a-z 0-9 . _ - and not start with a dot`,
  );
}
