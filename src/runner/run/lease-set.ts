/** The leases of one `lockd run`, and how long they can be relied on. */
import { LockdError } from "../../api/errors.ts";
import type { LeaseAddress } from "../../api/lockd.ts";
import type { Grant } from "../../client/leases/acquire.ts";
import type { HeldLease } from "../../client/leases/held-lease.ts";
import {
  clockDriftFraction,
  type Hold,
  heldSince,
  meansLeaseLost,
  roundedMs,
} from "../../client/leases/lease-keeper.ts";
import {
  type FencedLease,
  isStale,
  type LeaseTiming,
  leaseTiming,
  RenewalTtl,
  type RunClock,
  renewFraction,
} from "../fencing/deadlines.ts";
import type { OnIsland } from "../txn/keys-file.ts";

/** Timeout for asking how much time is left. It is short, as the lease runs down meanwhile. */
const statusMsMax = 1_000;

export type RunGrant = Pick<Grant, "lease" | "result"> & OnIsland;

/** The leases are renewed together, and relied on until the first of them may end. */
export class LeaseSet implements FencedLease {
  /** Has the TTL that was granted, which may be less than the requested one. */
  timing: LeaseTiming;
  readonly isLost = meansLeaseLost;
  /** In the order in which they were acquired. */
  readonly grants: RunGrant[] = [];
  readonly #clock: RunClock;
  readonly #leases: MeasuredLease[] = [];

  constructor(clock: RunClock, requested: LeaseTiming) {
    this.#clock = clock;
    this.timing = requested;
  }

  add(grant: RunGrant): void {
    this.grants.push(grant);
    this.#leases.push(new MeasuredLease(grant.lease, this.#clock));
  }

  get addresses(): readonly (LeaseAddress & OnIsland)[] {
    return this.grants.map(({ lease, island }) => ({ ...lease.address(), island }));
  }

  /** The keys, for messages. */
  get names(): string {
    return this.grants.map(({ result }) => result.key).join(", ");
  }

  get hold(): Hold {
    const holds = this.#leases.map((lease) => lease.hold(this.timing.ttlSeconds));
    return {
      sentAt: Math.min(...holds.map(({ sentAt }) => sentAt)),
      ttlMs: Math.min(...holds.map(({ ttlMs }) => ttlMs)),
      sureUntil: Math.min(...holds.map(({ sureUntil }) => sureUntil)),
    };
  }

  /**
   * Lowers `timing` to the shortest TTL that was granted. Leases that were requested long ago, as
   * after a long wait, are renewed first. @throws what keepAlive throws
   */
  async measureTtl(signal: AbortSignal): Promise<void> {
    const requested = this.timing;
    for (const lease of this.#leases) {
      const seconds = await lease.grantedSeconds(requested, signal);
      if (seconds >= this.timing.ttlSeconds) continue;
      this.timing = leaseTiming(seconds, requested.termGraceMs);
    }
  }

  /** Renews all leases. @throws if any fails, preferring a lost lease to a transient error */
  async renew(signal: AbortSignal): Promise<Hold> {
    const results = await Promise.allSettled(
      this.#leases.map((lease) => lease.renew(this.timing, signal)),
    );
    const failures = results.flatMap((result) =>
      result.status === "rejected" ? [result.reason] : [],
    );
    if (failures.length > 0) throw failures.find(meansLeaseLost) ?? failures[0];
    return this.hold;
  }
}

/**
 * A lease whose expiry is known on our own clock. A server silently caps the TTL at its `max-ttl`,
 * and its clock may differ from ours. A session asks about that only when the expiry looks wrong,
 * which is not enough for self-fencing. So the server is asked how much time is left at first, and
 * whenever a renewal looks short. If it does not respond, our wall clock is used instead.
 */
class MeasuredLease {
  readonly #lease: HeldLease;
  readonly #clock: RunClock;
  readonly #renewalTtl: RenewalTtl;
  /** When the response to the last successful request arrived. */
  #respondedAt: number;
  /** The seconds that this request asked for beyond the run's TTL. */
  #extraSeconds = 0;
  /** Our clock's reading when the server's shows 0. It errs early, so no hold is too long. */
  #serverZeroAt = Number.POSITIVE_INFINITY;

  constructor(lease: HeldLease, clock: RunClock) {
    this.#lease = lease;
    this.#clock = clock;
    this.#renewalTtl = new RenewalTtl(clock);
    this.#respondedAt = clock.nowMs();
  }

  /** The TTL that was really granted; time spent on requests does not reduce it. */
  async grantedSeconds(timing: LeaseTiming, signal: AbortSignal): Promise<number> {
    const clock = this.#clock;
    const { ttlSeconds } = timing;
    if (isStale(this.#sentAt, ttlSeconds, clock)) {
      if (await this.#needsNoRenewal(ttlSeconds)) return ttlSeconds;
      await this.renew(timing, signal);
    }
    const { leftMs } = await this.#measure();
    const grantedMs = clock.nowMs() + leftMs - this.#sentAt;
    // On a slow connection, the status request itself has used up part of the lease.
    if (isStale(this.#sentAt, ttlSeconds, clock)) await this.renew(timing, signal);
    if (grantedMs > ttlSeconds * 1000 - roundedMs) return ttlSeconds;
    return Math.max(0, Math.floor(grantedMs / 1000));
  }

  async renew(timing: LeaseTiming, signal: AbortSignal): Promise<void> {
    const lease = this.#lease;
    const { onLostResponse } = this.#renewalTtl;
    const expiryBeforeMs = lease.expiryMs;
    const passedMs = Math.max(0, this.#clock.nowMs() - this.#respondedAt);
    await this.#renewalTtl.send(timing, async (ttlSeconds) => {
      await lease.renew({ signal, onLostResponse }, ttlSeconds);
      this.#extraSeconds = ttlSeconds - timing.ttlSeconds;
    });
    this.#respondedAt = this.#clock.nowMs();
    // The expiry moved less than the elapsed time: the lease was capped, or a clock was set.
    const movedMs = lease.expiryMs - expiryBeforeMs;
    if (movedMs < passedMs * (1 - clockDriftFraction) - roundedMs) await this.#measure();
  }

  hold(ttlSeconds: number): Hold {
    const ttlMs = (ttlSeconds + this.#extraSeconds) * 1000;
    return heldSince(this.#sentAt, ttlMs, this.#serverZeroAt + this.#lease.expiryMs);
  }

  /** When the last successful request was sent. */
  get #sentAt(): number {
    return this.#lease.knownHold.sentAt;
  }

  /**
   * True if the lease was granted in full and no renewal is due yet. On a contended bucket,
   * renewing every lease that took a while would make all others take longer still.
   */
  async #needsNoRenewal(ttlSeconds: number): Promise<boolean> {
    const isDue = () => this.#clock.nowMs() - this.#sentAt >= ttlSeconds * 1000 * renewFraction;
    if (isDue()) return false;
    const { expiresAtUnix = 0 } = this.#lease.info;
    const { acquiredAtUnix = Infinity } = await this.#measure();
    return expiresAtUnix - acquiredAtUnix >= ttlSeconds && !isDue();
  }

  /** What is left of the lease according to the server, or else to our wall clock. */
  async #measure(): Promise<{ leftMs: number; acquiredAtUnix: number | undefined }> {
    const lease = this.#lease;
    const sentAt = this.#clock.nowMs();
    let leftMs = lease.expiryMs - this.#clock.wallMs();
    let acquiredAtUnix: number | undefined;
    try {
      const status = await lease.keyStatus({ signal: AbortSignal.timeout(statusMsMax) });
      leftMs = status.leaseId === lease.info.leaseId ? (status.remainingMs ?? 0) : 0;
      if (leftMs > 0) acquiredAtUnix = status.acquiredAtUnix;
    } catch (error) {
      const isTimeout = error instanceof DOMException && error.name === "TimeoutError";
      if (!(error instanceof LockdError) && !isTimeout) throw error;
    }
    this.#serverZeroAt = sentAt + leftMs - lease.expiryMs;
    return { leftMs, acquiredAtUnix };
  }
}
