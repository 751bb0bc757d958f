/**
 * The deadlines of self-fencing: until when a command's lease is surely ours, and when the command
 * must therefore be stopped. All times are milliseconds of the lease clock, counted from before a
 * request was sent (see `client/lease-keeper.ts`).
 */

import { LockdError } from "../../api/errors.ts";
import type { Lockd } from "../../api/lockd.ts";
import { resolveSessionOptions } from "../../client/client-options.ts";
import type { LeaseHost } from "../../client/held-lease.ts";
import { type Hold, heldSince, type KeeperOptions, LeaseKeeper } from "../../client/lease-keeper.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import { LeaseClock } from "../../platform/lease-clock.ts";

/** Milliseconds for a SIGKILL to take effect and for timers that fire late. */
const killMarginMs = 250;

/** Milliseconds between SIGTERM and SIGKILL at most, and their share of the lease time. */
export const termGraceMsMax = 5_000;
const termGraceShare = 0.25;

/** Renew after this fraction of the lease, which leaves room for several failures. */
export const renewShare = 1 / 3;

/** A hold older than this fraction of the lease time says too little about what was granted. */
const staleShare = 0.1;

/** Seconds. Below this there is no room left for a renewal that fails once. */
export const runTtlSecondsMin = 3;

/** A lease should have room for so many round trips before its command is asked to stop. */
const tripsPerLease = 4;

/** Seconds that a renewal adds to the lease time for that, at most. */
const extraSecondsMax = 3;

/** A command starts with this much time ahead of it, or most of what a shorter lease has. */
const startRoomMs = 3_000;

/** Renewals before a command starts: one that measures the line, one that suits it, one spare. */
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
  const usualMs = Math.min(termGraceMsMax, ttlSeconds * 1000 * termGraceShare);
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
 * How long the renewals of one lease ask for. Of 3 s less than one is left after the time to stop
 * the command, which is too little where a round trip takes 300 ms, so a slow line gets more.
 *
 * A renewal also shortens a lease, and one without an answer may still arrive at any time. So no
 * more is asked for, and relied on, than such a renewal would leave.
 */
export class RenewalTtl {
  readonly #clock: LeaseClock;
  #slowestMs = 0;
  #extraSeconds = 0;
  #unconfirmed = 0;

  constructor(clock: LeaseClock) {
    this.#clock = clock;
  }

  /** For a request that the carrier has sent again by itself. */
  readonly onLostAnswer = (): void => {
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
  return clock.nowMs() - sentAt > ttlSeconds * 1000 * staleShare;
}

/** What a command works under: the leases of its keys, or that of its message. */
export interface FencedLease {
  readonly timing: LeaseTiming;
  readonly hold: Hold;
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
    renewShare,
    isEndless: true,
    renew: (limitMs) => held.renew(AbortSignal.timeout(limitMs)),
    isLost: (error) => held.isLost(error),
    ...options,
  });
}
