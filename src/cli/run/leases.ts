/**
 * The leases under a command: until when they are surely ours, and how long the command may run.
 * All times are milliseconds of the lease clock, counted from before a request was sent (see
 * `sdk/lease-keeper.ts`).
 */

import { LockdError } from "../../api/errors.ts";
import type { AcquireResult, LeaseAddress } from "../../api/keys.ts";
import type { Lockd } from "../../api/lockd.ts";
import type { TransportCall } from "../../api/transport-call.ts";
import { clockRateShare, type Hold, heldSince, roundedMs, saysLost } from "../../client/lease-keeper.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import { LeaseClock } from "../../platform/lease-clock.ts";
import type { OnIsland } from "./own-transaction.ts";
import type { TxnIsland } from "./txn-islands.ts";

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

export interface LeaseTiming {
  readonly ttlSeconds: number;
  /** Milliseconds the child gets between SIGTERM and SIGKILL. */
  readonly termGraceMs: number;
}

export function leaseTiming(ttlSeconds: number, termGraceMs: number | undefined): LeaseTiming {
  const usual = Math.min(termGraceMsMax, ttlSeconds * 1000 * termGraceShare);
  const longest = killAt(heldSince(0, ttlSeconds * 1000)) / 2;
  return { ttlSeconds, termGraceMs: Math.min(termGraceMs ?? usual, longest) };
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
export class RenewalLength {
  readonly #clock: LeaseClock;
  #slowestMs = 0;
  #extraSeconds = 0;
  #unanswered = 0;

  constructor(clock: LeaseClock) {
    this.#clock = clock;
  }

  /** For a request that the carrier has sent again by itself. */
  readonly onLostAnswer = (): void => {
    this.#unanswered += 1;
  };

  async send<T>(timing: LeaseTiming, renew: (seconds: number) => Promise<T>): Promise<T> {
    if (this.#unanswered === 0) {
      const roomMs = termAt(heldSince(0, timing.ttlSeconds * 1000), timing);
      const missingSeconds = Math.ceil((tripsPerLease * this.#slowestMs - roomMs) / 1000);
      this.#extraSeconds = Math.max(0, Math.min(extraSecondsMax, missingSeconds));
    }
    const sentAt = this.#clock.nowMs();
    this.#unanswered += 1;
    const answer = await renew(timing.ttlSeconds + this.#extraSeconds);
    this.#unanswered -= 1;
    this.#slowestMs = Math.max(this.#slowestMs, this.#clock.nowMs() - sentAt);
    return answer;
  }
}

/**
 * Renews until a command can start with room to spare. The caller checks the deadline afterwards.
 * @throws when the lease is lost, the signal's reason
 */
export async function makeRoom(held: HeldLease, clock: LeaseClock, signal: AbortSignal) {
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
export interface HeldLease {
  readonly timing: LeaseTiming;
  readonly hold: Hold;
  /** Returns the new hold. */
  renew(signal: AbortSignal): Promise<Hold>;
  /** True when the failure of a renewal says that the lease is gone for good. */
  isLost(error: unknown): boolean;
}

/** Timeout for asking how much time is left; short, as the lease runs down meanwhile. */
const askMsMax = 1_000;

interface LeaseParts {
  readonly lockd: Pick<Lockd, "status" | "keepAlive">;
  readonly clock: RunClock;
}

export interface GrantedLease {
  readonly lease: AcquireResult;
  /** Reading of the lease clock from before the request was sent. */
  readonly sentAt: number;
  /** Its island, in a transaction over several. */
  readonly on?: TxnIsland | undefined;
}

/**
 * One lease, and how long it can be relied on. A server silently caps the lease time at its
 * `max-ttl`, and its clock may differ from ours. So it is asked how much time is left: at first,
 * and whenever a renewal looks short. If it cannot answer, our wall clock is used instead.
 */
class JudgedLease {
  readonly lease: AcquireResult;
  readonly address: LeaseAddress & OnIsland;
  readonly #parts: LeaseParts;
  readonly #length: RenewalLength;
  /** When the last successful request was sent, and when its answer arrived. */
  #sentAt: number;
  #answeredAt: number;
  #endsMs: number;
  /** What the last successful request asked for beyond the lease time. */
  #extraSeconds = 0;
  /** Our clock's reading when the server's shows 0; errs early, so no hold is too long. */
  #serverZeroAt = Number.POSITIVE_INFINITY;

  constructor(parts: LeaseParts, { lease, sentAt, on }: GrantedLease) {
    this.#parts = { clock: parts.clock, lockd: on?.lockd ?? parts.lockd };
    this.#length = new RenewalLength(parts.clock);
    this.lease = lease;
    const { leaseId, txnId, fencingToken, namespace, key, expiresAtUnix } = lease;
    this.address = {
      leaseId,
      txnId,
      fencingToken,
      namespace,
      key,
      ...(on && { island: on.place }),
    };
    this.#sentAt = sentAt;
    this.#answeredAt = parts.clock.nowMs();
    this.#endsMs = lease.expiresAtMs ?? expiresAtUnix * 1000;
  }

  /** The lease time that was really granted; time spent on requests does not reduce it. */
  async grantedSeconds(timing: LeaseTiming, signal: AbortSignal): Promise<number> {
    const { clock } = this.#parts;
    const asked = timing.ttlSeconds;
    if (isStale(this.#sentAt, asked, clock)) {
      if (await this.#needsNoRenewal(asked)) return asked;
      await this.renew(timing, signal);
    }
    const { leftMs } = await this.#measure();
    const longestMs = clock.nowMs() + leftMs - this.#sentAt;
    // On a slow connection, the status request itself has used up part of the lease.
    if (isStale(this.#sentAt, asked, clock)) await this.renew(timing, signal);
    return longestMs > asked * 1000 - roundedMs ? asked : Math.max(0, Math.floor(longestMs / 1000));
  }

  async renew(timing: LeaseTiming, signal: AbortSignal): Promise<void> {
    const { lockd, clock } = this.#parts;
    const sentAt = clock.nowMs();
    const { expiresAtUnix } = await this.#length.send(timing, async (ttlSeconds) => {
      const call: TransportCall = { signal, onLostAnswer: this.#length.onLostAnswer };
      const answer = await lockd.keepAlive({ ...this.address, ttlSeconds }, call);
      this.#extraSeconds = ttlSeconds - timing.ttlSeconds;
      return answer;
    });
    const movedMs = expiresAtUnix * 1000 - this.#endsMs;
    const passedMs = Math.max(0, sentAt - this.#answeredAt);
    this.#sentAt = sentAt;
    this.#answeredAt = clock.nowMs();
    this.#endsMs = expiresAtUnix * 1000;
    // The expiry moved less than the elapsed time: the lease was capped, or a clock was set.
    if (movedMs < passedMs * (1 - clockRateShare) - roundedMs) await this.#measure();
  }

  hold(ttlSeconds: number): Hold {
    const ttlMs = (ttlSeconds + this.#extraSeconds) * 1000;
    return heldSince(this.#sentAt, ttlMs, this.#serverZeroAt + this.#endsMs);
  }

  /**
   * True if the lease was granted in full and no renewal is due yet. On a crowded bucket, renewing
   * every lease that took a while would make all others take longer still.
   */
  async #needsNoRenewal(asked: number): Promise<boolean> {
    const isDue = () => this.#parts.clock.nowMs() - this.#sentAt >= asked * 1000 * renewShare;
    if (isDue()) return false;
    const { acquiredAtUnix = Infinity } = await this.#measure();
    return this.lease.expiresAtUnix - acquiredAtUnix >= asked && !isDue();
  }

  /** What is left of the lease according to the server, or else to our wall clock. */
  async #measure(): Promise<{ leftMs: number; acquiredAtUnix: number | undefined }> {
    const { lockd, clock } = this.#parts;
    const { namespace, key, leaseId } = this.lease;
    const askedAt = clock.nowMs();
    let leftMs = this.#endsMs - clock.wallMs();
    let acquiredAtUnix: number | undefined;
    try {
      const signal = AbortSignal.timeout(askMsMax);
      const status = await lockd.status({ namespace, key }, { signal });
      leftMs = status.leaseId === leaseId ? (status.remainingMs ?? 0) : 0;
      if (leftMs > 0) acquiredAtUnix = status.acquiredAtUnix;
    } catch (error) {
      const isTimeout = error instanceof DOMException && error.name === "TimeoutError";
      if (!(error instanceof LockdError) && !isTimeout) throw error;
    }
    this.#serverZeroAt = askedAt + leftMs - this.#endsMs;
    return { leftMs, acquiredAtUnix };
  }
}

/** The leases of one run: renewed together, and relied on as long as the first of them to end. */
export class LeaseSet implements HeldLease {
  /** With the lease time that was granted, which may be less than what was asked for. */
  timing: LeaseTiming;
  readonly isLost = saysLost;
  readonly #parts: LeaseParts;
  readonly #members: JudgedLease[] = [];

  constructor(parts: LeaseParts, asked: LeaseTiming) {
    this.#parts = parts;
    this.timing = asked;
  }

  add(granted: GrantedLease): void {
    this.#members.push(new JudgedLease(this.#parts, granted));
  }

  get leases(): readonly AcquireResult[] {
    return this.#members.map(({ lease }) => lease);
  }

  get addresses(): readonly (LeaseAddress & OnIsland)[] {
    return this.#members.map(({ address }) => address);
  }

  /** The keys, for messages. */
  get names(): string {
    return this.leases.map(({ key }) => key).join(", ");
  }

  get hold(): Hold {
    const holds = this.#members.map((member) => member.hold(this.timing.ttlSeconds));
    return {
      sentAt: Math.min(...holds.map(({ sentAt }) => sentAt)),
      ttlMs: Math.min(...holds.map(({ ttlMs }) => ttlMs)),
      sureUntil: Math.min(...holds.map(({ sureUntil }) => sureUntil)),
    };
  }

  /**
   * Finds out the lease time that was really granted. Leases requested long ago, as after a long
   * wait, are renewed first. @throws what keepAlive throws
   */
  async judge(signal: AbortSignal): Promise<void> {
    const asked = this.timing;
    for (const member of this.#members) {
      const granted = await member.grantedSeconds(asked, signal);
      if (granted < this.timing.ttlSeconds) this.timing = leaseTiming(granted, asked.termGraceMs);
    }
  }

  /** Renews all leases. @throws if any fails, preferring a lost lease to a transient error */
  async renew(signal: AbortSignal): Promise<Hold> {
    const results = await Promise.allSettled(
      this.#members.map((member) => member.renew(this.timing, signal)),
    );
    const failures = results.flatMap((result) =>
      result.status === "rejected" ? [result.reason] : [],
    );
    if (failures.length > 0) throw failures.find(saysLost) ?? failures[0];
    return this.hold;
  }
}
