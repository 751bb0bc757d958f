/**
 * Validates the options of a call, and converts the library's milliseconds to the protocol's
 * seconds.
 */
import {
  LockdApiError,
  LockdConfigError,
  LockdTimeoutError,
  LockdTransportError,
} from "../../api/errors.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import type { Call, CallOptions } from "./call-types.ts";

/** The TTL of a lease if the caller names none. */
export const ttlMsDefault = 30_000;

/** The options of a call, whether the caller passed an object or only a signal. */
export function callOptions<T extends object>(
  options: Call<T> | undefined,
): Partial<T> & CallOptions {
  if (options === undefined) return {};
  if (options instanceof AbortSignal) return { signal: options } as Partial<T> & CallOptions;
  return options as Partial<T> & CallOptions;
}

/** @throws LockdConfigError unless `value` is a positive finite number */
export function positiveMs(name: string, value: number): number {
  if (Number.isFinite(value) && value > 0) return value;
  throw new LockdConfigError("invalid_option", `${name} must be a number above 0`);
}

/**
 * Converts to seconds with a fraction, for a request that sets `exact`.
 * @throws LockdConfigError unless above 0
 */
export function protocolSeconds(name: string, milliseconds: number): number {
  return Math.ceil(positiveMs(name, milliseconds)) / 1_000;
}

/** As {@link protocolSeconds}, but undefined and 0 give undefined. */
export function secondsOf(name: string, milliseconds: number | undefined): number | undefined {
  if (milliseconds === undefined || milliseconds === 0) return undefined;
  return protocolSeconds(name, milliseconds);
}

/** How long a call waits for a key or a message. */
export type WaitMs = number | "forever" | "none" | undefined;

/** In the library 0 means "do not wait". In the protocol that is -1, and 0 means "forever". */
export function blockSeconds(waitMs: WaitMs): number {
  if (waitMs === undefined || waitMs === "forever" || waitMs === Infinity) return 0;
  return waitMs === "none" || waitMs === 0 ? -1 : protocolSeconds("waitMs", waitMs);
}

/**
 * True if an open stream ended because its server went away, or lost the ownership of its store.
 */
export function isStreamLost(error: unknown): boolean {
  if (error instanceof LockdTransportError) return error.code === "truncated";
  if (!(error instanceof LockdApiError)) return false;
  return error.code === "node_passive" || error.code === "shutdown_draining";
}

/** The owner of leases when the caller names none: this process. */
export function defaultOwner(): string {
  return `${process.getBuiltinModule("node:os").hostname() || "lockd"}-${process.pid}`;
}

/** @throws LockdConfigError when the owner is missing or blank */
export function checkOwner(owner: unknown, who: "acquire" | "a consumer"): void {
  if (typeof owner === "string" && owner.trim() !== "") return;
  throw new LockdConfigError("missing_owner", `${who} needs an owner: a host, job or person`);
}

/** Combines the caller's signal with `timeoutMs`; `done` cancels the timer. */
export function limitedSignal(
  clock: ClientClock,
  { signal, timeoutMs }: CallOptions,
  operation: string,
  outcomeUnknown = false,
): { readonly signal: AbortSignal | undefined; done(): void } {
  if (timeoutMs === undefined || timeoutMs === Infinity) return { signal, done: () => {} };
  const limit = new AbortController();
  const timer = clock.schedule(positiveMs("timeoutMs", timeoutMs), () => {
    const message = `${operation} took more than ${Math.round(timeoutMs)} ms`;
    limit.abort(new LockdTimeoutError("timeout", message, { operation, outcomeUnknown }));
  });
  return { signal: anySignal(signal, limit.signal), done: () => timer.cancel() };
}

/**
 * Aborts as soon as one of them does. Only for code that removes its listeners from the result; a
 * program's function gets a `WorkSignal` instead.
 */
export function anySignal(first: AbortSignal | undefined, second: AbortSignal): AbortSignal {
  return first === undefined ? second : AbortSignal.any([first, second]);
}

/** True for transient failures: no response, or a server that is overloaded or failing. */
export function isTransient(error: unknown): boolean {
  if (error instanceof LockdTimeoutError) return true;
  if (error instanceof LockdTransportError) return !error.fatal;
  return error instanceof LockdApiError && (error.status === 429 || error.status >= 500);
}
