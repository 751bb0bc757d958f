/**
 * Where milliseconds meet seconds. The engine computes in milliseconds, but the protocol and most
 * stored records count seconds. They are converted where a request is checked, where a response is
 * built, and in the codecs.
 */

/** Milliseconds in the unit that a request counts in: seconds, or milliseconds if it is `exact`. */
export type PrecisionMs = 1 | 1000;

/** How long a lease or a delivery is to last. */
export interface Ttl {
  /** A multiple of `precisionMs`. */
  readonly ms: number;
  readonly precisionMs: PrecisionMs;
}

/** A TTL of whole seconds; `ms` is rounded up to them. */
export function ttlInSeconds(ms: number): Ttl {
  return { ms: ceilToSecond(ms), precisionMs: 1000 };
}

/** The TTL of a request that asks for `ms`, which is positive. */
export function requestedTtl(ms: number, exact: boolean | undefined): Ttl {
  return exact === true ? { ms: Math.max(1, ms), precisionMs: 1 } : ttlInSeconds(ms);
}

/** `maxMs` is whole seconds. */
export function cappedTtl(ttl: Ttl, maxMs: number): Ttl {
  return ttl.ms <= maxMs ? ttl : { ms: maxMs, precisionMs: ttl.precisionMs };
}

/**
 * When a lease or a delivery that starts now ends. One that was requested in whole seconds ends on
 * a whole second, and never early: 2 s from 10.3 s end at 13 s. Its holder is given the end in
 * seconds, and can so rely on all of its TTL.
 */
export function expiryOf(nowMs: number, { ms, precisionMs }: Ttl): number {
  return Math.ceil(nowMs / precisionMs) * precisionMs + ms;
}

/** For a timestamp that is stored in seconds, so that a cached record equals the stored one. */
export function floorToSecond(ms: number): number {
  return Math.floor(ms / 1000) * 1000;
}

/** For a deadline that is stored in seconds: it must not come early. */
export function ceilToSecond(ms: number): number {
  return Math.ceil(ms / 1000) * 1000;
}

/** Whole seconds, rounded down, so that nobody relies on a lease in a response for too long. */
export function toSeconds(ms: number): number {
  return Math.floor(ms / 1000);
}

/** Whole seconds, rounded up, so that a process that reads only them ends no lease early. */
export function toSecondsUp(ms: number): number {
  return Math.ceil(ms / 1000);
}
