import { LockdConfigError } from "./errors.ts";
import type { LockdCall } from "./lockd.ts";

/** Backoff of a waiting acquire. Defaults 1000, 5000, 1.2, 100, 5; retries < 0: unlimited. */
export interface AcquireBackoff {
  baseMs: number;
  maxMs: number;
  multiplier: number;
  jitterMs: number;
  failureRetries: number;
}

/**
 * Extra call options for the HTTP client. Other implementations ignore them, so sessions can pass
 * them to any `Lockd`.
 */
export interface CarrierCall extends LockdCall {
  /** URL of the endpoint to try first: the one that granted the lease. */
  readonly preferEndpoint?: string | undefined;
  /** Called with the endpoint that gave the answer. */
  readonly onEndpoint?: ((endpoint: string) => void) | undefined;
  /** Dedupe key for an enqueue that has none; used only where responses can get lost. */
  readonly repeatKey?: string | undefined;
  /** Overrides the client's backoff for a waiting acquire. */
  readonly backoff?: Partial<AcquireBackoff> | undefined;
}

/** Timeout of one keepalive: a hung server must not use up the rest of the lease. */
export const keepAliveTimeoutMsDefault = 5_000;

/** Milliseconds that closing may spend on releases and running requests. */
export const closeTimeoutMsDefault = 5_000;

/** Retries after a transport failure. */
export const failureRetriesDefault = 5;

/** Backoff between two attempts of an acquire. */
export const acquireBackoffDefault = {
  baseMs: 1_000,
  maxMs: 5_000,
  multiplier: 1.2,
  jitterMs: 100,
} as const;

/** The error of calls on a closed client. */
export function closedError(): LockdConfigError {
  return new LockdConfigError("invalid_option", "this client was closed");
}
