/**
 * Finds out whether a lease still runs before work starts under it, for keys and for messages.
 *
 * A grant may be read long after it was made: the process was frozen or busy, the network was slow,
 * or a prefetched message waited behind a slow job. Wall clocks cannot tell, because they may
 * disagree. So a grant counts as made when it was asked for, and an old one is renewed first.
 */
import { failure } from "../../api/errors.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import type { Hold } from "./lease-keeper.ts";

/** Renewals whose responses came too late to prove anything, after which the lease is given up. */
const renewalsMax = 3;

/** A shorter lease often ends on its way, so a caller that asks for one cannot mean to work. */
const workableMsMin = 100;

/** The last check before work starts. */
export function surelyRuns({ sureUntil }: Hold, clock: ClientClock): boolean {
  return clock.monotonicMs() < sureUntil;
}

/** True if a grant is renewed before its caller gets it: half of its sure time is over. */
export function isLate({ sentAt, sureUntil, ttlMs }: Hold, clock: ClientClock): boolean {
  return ttlMs >= workableMsMin && clock.monotonicMs() >= (sentAt + sureUntil) / 2;
}

interface StaleLease {
  readonly clock: ClientClock;
  /** Names the lease in errors: `the lease of "orders/1"`. */
  readonly what: string;
  readonly renew: () => Promise<unknown>;
  readonly hold: () => Hold;
}

/**
 * Renews the lease, and calls `start` while it surely runs. No other code runs between the check
 * and `start`, because that might block the event loop.
 * @throws lease_expired, what `renew` throws
 */
export async function afterRenewal<T>(lease: StaleLease, start: () => T): Promise<Awaited<T>> {
  for (let renewals = 0; renewals < renewalsMax; renewals += 1) {
    await lease.renew();
    if (surelyRuns(lease.hold(), lease.clock)) return await start();
  }
  const why =
    "may have ended before work could start, because its renewals take longer than it lasts";
  throw failure("lease_expired", `${lease.what} ${why}`);
}
