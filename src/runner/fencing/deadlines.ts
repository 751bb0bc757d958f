/**
 * The deadlines of self-fencing: until when a command's lease is surely ours, and when the command
 * must therefore be stopped. All times are milliseconds of the lease clock, counted from before a
 * request was sent (see `client/leases/lease-keeper.ts`).
 */

import { LockdError } from "../../api/errors.ts";
import type { Lockd } from "../../api/lockd.ts";
import { resolveSessionOptions } from "../../client/calls/client-options.ts";
import type { LeaseHost } from "../../client/leases/held-lease.ts";
import {
  type Hold,
  heldSince,
  type KeeperOptions,
  LeaseKeeper,
} from "../../client/leases/lease-keeper.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import { LeaseClock } from "../../platform/lease-clock.ts";

/** Milliseconds for a SIGKILL to take effect and for timers that fire late. */
const killMarginMs = 250;

/** The time between SIGTERM and SIGKILL: its maximum, and its default fraction of the TTL. */
export const termGraceMsMax = 5_000;
const termGraceFraction = 0.25;

/** Renew after this fraction of the lease, which leaves room for several failures. */
export const renewFraction = 1 / 3;

/** After this fraction of its TTL, a grant is too old to show which TTL was granted. */
const staleFraction = 0.1;

/** The shortest TTL. A shorter one leaves no time to repeat a renewal that fails once. */
export const runTtlSecondsMin = 3;

/** A lease should last this many round trips before its command is asked to stop. */
const tripsPerLease = 4;

/** The most seconds that a renewal adds to the TTL on a slow connection. */
const extraSecondsMax = 3;

/** A command starts with this much time before `termAt`, or with most of a shorter lease. */
const startRoomMs = 3_000;

/**
 * Renewals before a command starts: one measures the round trip, one adapts the TTL, one is spare.
 */
const startRenewalsMax = 3;

/** The lease clock as a `ClientClock`; its timers keep the process alive. */
export class RunClock extends LeaseClock implements ClientClock {
  wallMs(): number {
    return this.read().wallMs;
  }

  monotonicMs(): number {
    return this.nowMs();
  }

  schedule(delayMs: number, run: () => void): { cancel(): void } {
    const timer = setTimeout(run, delayMs);
    return { cancel: () => clearTimeout(timer) };
  }
}

/** What the library's leases and messages need in order to use `lockd` on the runner's clock. */
export function leaseHost(lockd: Lockd, clock: RunClock, failureRetries?: number): LeaseHost {
  return { lockd, options: resolveSessionOptions({ clock, failureRetries }) };
}

export interface LeaseTiming {
  readonly ttlSeconds: number;
  /** Milliseconds the child gets between SIGTERM and SIGKILL. */
  readonly termGraceMs: number;
}

export function leaseTiming(ttlSeconds: number, termGraceMs: number | undefined): LeaseTiming {
  const usualMs = Math.min(termGraceMsMax, ttlSeconds * 1000 * termGraceFraction);
  const longestMs = killAt(heldSince(0, ttlSeconds * 1000)) / 2;
  return { ttlSeconds, termGraceMs: Math.min(termGraceMs ?? usualMs, longestMs) };
}

/** The child must be dead by `sureUntil`: SIGKILL is sent at this time. */
export function killAt(hold: Hold): number {
  return hold.sureUntil - killMarginMs;
}

/** The child is asked to stop at this time. */
export function termAt(hold: Hold, timing: LeaseTiming): number {
  return killAt(hold) - timing.termGraceMs;
}

/**
 * Chooses the TTL that the renewals of one lease request. A TTL of 3 s leaves less than 1 s until
 * `termAt`. That is too little where a round trip takes 300 ms, so a slow connection gets more.
 *
 * A renewal can also shorten a lease, and one that got no response may still arrive at any time. So
 * after such a renewal the TTL is not raised any more: a late arrival would cut the longer lease
 * short while we rely on it.
 */
export class RenewalTtl {
  readonly #clock: LeaseClock;
  #slowestMs = 0;
  #extraSeconds = 0;
  #unconfirmed = 0;

  constructor(clock: LeaseClock) {
    this.#clock = clock;
  }

  /** For a request that got no response, and that the transport has sent again by itself. */
  readonly onLostResponse = (): void => {
    this.#unconfirmed += 1;
  };

  async send<T>(timing: LeaseTiming, renew: (seconds: number) => Promise<T>): Promise<T> {
    if (this.#unconfirmed === 0) {
      const roomMs = termAt(heldSince(0, timing.ttlSeconds * 1000), timing);
      const missingSeconds = Math.ceil((tripsPerLease * this.#slowestMs - roomMs) / 1000);
      this.#extraSeconds = Math.max(0, Math.min(extraSecondsMax, missingSeconds));
    }
    const sentAt = this.#clock.nowMs();
    this.#unconfirmed += 1;
    const response = await renew(timing.ttlSeconds + this.#extraSeconds);
    this.#unconfirmed -= 1;
    this.#slowestMs = Math.max(this.#slowestMs, this.#clock.nowMs() - sentAt);
    return response;
  }
}

/**
 * Renews until a command can start with room to spare. The caller checks the deadline afterwards.
 * @throws when the lease is lost, the signal's reason
 */
export async function renewForStart(held: FencedLease, clock: LeaseClock, signal: AbortSignal) {
  for (let count = 0; count < startRenewalsMax; count += 1) {
    const { hold, timing } = held;
    const endsAt = termAt(hold, timing);
    const wantedMs = Math.min(startRoomMs, (endsAt - hold.sentAt) * (1 - 1 / tripsPerLease));
    if (endsAt - clock.nowMs() >= wantedMs) return;
    await held.renew(signal).catch((error: unknown) => {
      if (signal.aborted || held.isLost(error) || !(error instanceof LockdError)) throw error;
    });
  }
}

/** True when a lease was requested so long ago that it should be renewed before use. */
export function isStale(sentAt: number, ttlSeconds: number, clock: LeaseClock): boolean {
  return clock.nowMs() - sentAt > ttlSeconds * 1000 * staleFraction;
}

/** What a command runs under: the leases of its keys, or the lease of its message. */
export interface FencedLease {
  readonly timing: LeaseTiming;
  readonly hold: Hold;
  /** See `KeeperOptions.renewMsMax`. */
  readonly renewMsMax?: number;
  /** Returns the new hold. */
  renew(signal: AbortSignal): Promise<Hold>;
  /** True when the failure of a renewal says that the lease is gone for good. */
  isLost(error: unknown): boolean;
}

/**
 * Renews `held` once it is started, and keeps trying past the deadline: a child that cannot be
 * killed still needs its lease. The caller watches the deadline.
 */
export function keeperOf(
  held: FencedLease,
  clock: RunClock,
  options: Pick<KeeperOptions, "lost"> & Partial<KeeperOptions>,
): LeaseKeeper {
  return new LeaseKeeper({
    clock,
    hold: held.hold,
    what: "the lease",
    renewFraction,
    renewMsMax: held.renewMsMax,
    isEndless: true,
    renew: (limitMs) => held.renew(AbortSignal.timeout(limitMs)),
    isLost: (error) => held.isLost(error),
    ...options,
  });
}
