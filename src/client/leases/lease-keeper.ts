/**
 * Keeps leases alive: those of sessions, transactions, messages under a handler, and of the
 * commands that `lockd run` and `lockd work` start.
 *
 * All times are milliseconds of a clock that never jumps, counted from before the request that
 * granted or renewed the lease was sent: whatever happened on the way, the lease cannot have ended
 * earlier than that.
 */
import { failure, LockdError } from "../../api/errors.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import { updatePauseMs } from "../retry/backoff.ts";

/** The precision of an expiry in whole seconds. A hold keeps this much as a margin. */
export const roundedMs = 1_000;

/** Fraction of the lease time by which the clocks of two machines may drift apart. */
export const clockDriftFraction = 0.02;

/** Work is stopped this long before the lease may expire: the smaller of the two applies. */
const stopMsMax = 500;
const stopFraction = 0.05;

/** A renewal starts at half the lease time, or earlier to leave this much for retries. */
const retryRoomMs = 700;

/** Timeout of one renewal. */
const attemptMsMax = 5_000;

/**
 * A longer round trip is put down to a wait for the key or a paused process, not to the network.
 */
const tripMsMax = 1_000;

/**
 * A connection is slow if a round trip takes this fraction of the time that a lease can be used.
 */
const slowFraction = 0.1;

/** Timeout of a renewal after the process was paused, when the lease may already be lost. */
const lateAttemptMsMax = 1_000;

/** After the process was paused, the time to read a response that may have arrived meanwhile. */
const unreadMs = 50;

/** A late timer is blamed on this thread if it was busy for this fraction of the delay. */
const busyFraction = 0.9;

/** How long a lease can be relied on. */
export interface Hold {
  /** Time just before the last successful grant or renewal was sent. */
  readonly sentAt: number;
  /** The requested TTL. */
  readonly ttlMs: number;
  /** The lease is valid until this time: nobody else can be granted the key or message. */
  readonly sureUntil: number;
}

/** `endsAt` caps the hold when the server is known to end the lease earlier. */
export function heldSince(sentAt: number, ttlMs: number, endsAt = Number.POSITIVE_INFINITY): Hold {
  const leastMs = Math.max(ttlMs - roundedMs, Math.min(ttlMs, roundedMs));
  const sureUntil = Math.min(sentAt + leastMs - ttlMs * clockDriftFraction, endsAt);
  return { sentAt, ttlMs, sureUntil };
}

/** The time until the lease ends, unless it is renewed. */
export function leftMsOf({ sentAt, ttlMs }: Hold, clock: ClientClock): number {
  return sentAt + ttlMs - clock.monotonicMs();
}

const lostCodes = new Set([
  "lease_required",
  "lease_expired",
  "fencing_mismatch",
  "txn_mismatch",
  "store_replaced",
]);

/** True when the error means that the lease is gone, not just that a request failed. */
export function meansLeaseLost(error: unknown): boolean {
  return error instanceof LockdError && lostCodes.has(error.code);
}

export interface KeeperOptions {
  /** Renew after this fraction of the usable time. Default: at half the ttl, or earlier. */
  readonly renewFraction?: number;
  /** Renew this many milliseconds after a hold was adopted at the latest, however long it is. */
  readonly renewMsMax?: number | undefined;
  /** Keep trying until a renewal reports the lease gone; the caller watches the deadline. */
  readonly isEndless?: boolean;
  readonly clock: ClientClock;
  readonly hold: Hold;
  /** Names the lease in errors: `the lease of "orders/1"`. */
  readonly what: string;
  /** Makes one attempt within `limitMs` and returns the new hold. */
  readonly renew: (limitMs: number) => Promise<Hold>;
  /** Called once, when the lease is gone or may soon be somebody else's. */
  readonly lost: (error: unknown) => void;
  /** Called after each successful renewal, and after each failed one that will be retried. */
  readonly renewed?: (hold: Hold) => void;
  readonly failed?: (error: unknown) => void;
  /** Whether an error means that the lease is gone for good. Default: {@link meansLeaseLost}. */
  readonly isLost?: (error: unknown) => boolean;
}

/**
 * Renews one lease, and reports when it is lost. `#mode` is one of:
 *
 * - `resting`: at first, and after `stop`. No timer is set, and no callback is called. A renewal
 *   that was under way still finishes, and its hold is adopted.
 * - `keeping`: after `start`, which only a resting keeper obeys. The keeper renews at `#renewAt`. A
 *   success adopts the new hold, and a failure moves `#renewAt` by a growing pause.
 * - `ending`: after `letEnd`. The keeper renews no more, but still reports the expiry.
 * - `lost`: the keeper has called `lost`. This mode is final, so that happens at most once.
 *
 * A keeper that is keeping or ending becomes lost when a renewal reports the lease gone, or when
 * `#stopAt` is reached, even if a renewal is under way. The exception is a process that was paused
 * beyond `#stopAt` before it could try: it gets one short attempt, if the lease may still be valid.
 *
 * These always hold:
 *
 * - At most one renewal is under way (`#isRenewing`), and at most one timer is set.
 * - `#stopAt` lies before the hold's `sureUntil`, so that the work can stop while the lease is
 *   still valid. With `isEndless` it is infinite instead.
 * - Only `#adopt` changes the hold and `#stopAt`. A failed renewal never extends them.
 */
export class LeaseKeeper {
  readonly #options: KeeperOptions;
  #mode: "resting" | "keeping" | "ending" | "lost" = "resting";
  #hold: Hold;
  /** The work has to stop then, unless the lease was renewed. */
  #stopAt = 0;
  #renewAt = 0;
  /** The time between the first renewal of this hold and `#stopAt`. */
  #roomMs = 0;
  /** The round-trip time of the last grant or renewal. */
  #tripMs = 0;
  #isRenewing = false;
  /** Consecutive failed renewals. */
  #failures = 0;
  #timer: { cancel(): void } | undefined;
  #running: Promise<void> = Promise.resolve();
  /** When the timer is due; undefined without one, and once the server has failed a renewal. */
  #dueAt: number | undefined;
  /** How long this thread had been busy when the timer was set. */
  #busyMs = 0;
  #lastError: unknown;
  #wasBlocked = false;

  constructor(options: KeeperOptions) {
    this.#options = options;
    this.#hold = options.hold;
    this.#adopt(options.hold);
  }

  start(): void {
    if (this.#mode !== "resting") return;
    this.#mode = "keeping";
    this.#check();
  }

  /** Resolves when no renewal is under way any more. */
  stop(): Promise<void> {
    if (this.#mode !== "lost") this.#mode = "resting";
    this.#cancel();
    return this.#running;
  }

  /** After a failed release: stops renewing, and calls `lost` when the lease expires. */
  letEnd(): void {
    if (this.#mode === "lost") return;
    this.#mode = "ending";
    this.#check();
  }

  /** Adopts a renewal that was made elsewhere, even one that shortened the lease. */
  renewed(hold: Hold): void {
    this.#adopt(hold);
    if (this.#isWatching) this.#check();
  }

  /** Renews at once: the machine slept or its clock was set, so the lease may be gone. */
  renewNow(): void {
    this.#renewAt = this.#options.clock.monotonicMs();
    if (this.#isWatching) this.#check();
  }

  /** True when the lease ended while this thread was too busy to renew it. */
  get wasBlocked(): boolean {
    this.#detectBlockedLoop();
    return this.#wasBlocked;
  }

  get #isWatching(): boolean {
    return this.#mode === "keeping" || this.#mode === "ending";
  }

  #adopt(hold: Hold): void {
    const {
      clock,
      renewFraction,
      renewMsMax = Number.POSITIVE_INFINITY,
      isEndless,
    } = this.#options;
    const { sentAt, ttlMs, sureUntil } = hold;
    const stopAt = sureUntil - Math.min(stopMsMax, ttlMs * stopFraction);
    const usableMs = Math.max(0, stopAt - sentAt);
    const usualMs =
      renewFraction === undefined
        ? Math.min(ttlMs / 2, Math.max(usableMs / 2, usableMs - retryRoomMs))
        : usableMs * renewFraction;
    const ageMs = Math.max(0, clock.monotonicMs() - sentAt);
    const afterMs = Math.min(usualMs, ageMs + renewMsMax);
    this.#hold = hold;
    this.#stopAt = isEndless === true ? Number.POSITIVE_INFINITY : stopAt;
    this.#tripMs = Math.min(tripMsMax, ageMs);
    // On a slow connection, start one round trip earlier, so that the response arrives in time.
    const isSlow = this.#tripMs > usableMs * slowFraction;
    this.#renewAt = sentAt + afterMs - (isSlow ? this.#tripMs : 0);
    this.#roomMs = usableMs - afterMs;
    this.#failures = 0;
    this.#wasBlocked = false;
  }

  /** Does what is due, and sets the timer for what comes next. */
  #check(): void {
    const now = this.#options.clock.monotonicMs();
    const { sentAt, ttlMs } = this.#hold;
    const mayRenew = this.#mode === "keeping" && !this.#isRenewing;
    this.#cancel();
    if (now >= this.#stopAt) {
      // The process was paused or the machine slept. The lease may still be valid: try once.
      const isUntried = mayRenew && this.#failures === 0 && now < sentAt + ttlMs + roundedMs;
      if (isUntried) this.#running = this.#renew(lateAttemptMsMax);
      else this.#lose(this.#expiryError());
      return;
    }
    let next = this.#stopAt;
    if (mayRenew && now < this.#renewAt) next = Math.min(next, this.#renewAt);
    else if (mayRenew) {
      const usualMs = Math.min(attemptMsMax, ttlMs / 3, (this.#stopAt - now) / 2);
      // An attempt needs at least the time for its response to arrive.
      const limitMs = Math.max(usualMs, 2 * this.#tripMs);
      this.#running = this.#renew(Math.ceil(limitMs));
    }
    if (next < Number.POSITIVE_INFINITY) this.#setTimer(next - now);
  }

  #setTimer(delayMs: number, isSecond = false): void {
    const { clock } = this.#options;
    const at = clock.monotonicMs() + delayMs;
    this.#dueAt = this.#failures === 0 ? at : undefined;
    this.#busyMs = clock.busyMs?.() ?? 0;
    this.#timer = clock.schedule(delayMs, () => {
      const isLate = clock.monotonicMs() - at > unreadMs;
      if (!isLate || isSecond || !this.#isRenewing) this.#check();
      else {
        this.#detectBlockedLoop();
        this.#setTimer(unreadMs, true);
      }
    });
  }

  #cancel(): void {
    this.#detectBlockedLoop();
    this.#timer?.cancel();
    this.#dueAt = undefined;
  }

  async #renew(limitMs: number): Promise<void> {
    const { renew, clock, isLost = meansLeaseLost, renewed, failed } = this.#options;
    this.#isRenewing = true;
    try {
      const hold = await renew(limitMs);
      this.#isRenewing = false;
      this.#adopt(hold);
      if (this.#isWatching) renewed?.(hold);
    } catch (error) {
      this.#isRenewing = false;
      this.#lastError = error;
      this.#failures += 1;
      this.#renewAt = clock.monotonicMs() + updatePauseMs(this.#failures);
      if (isLost(error)) this.#lose(error);
      else if (this.#isWatching) failed?.(error);
    }
    if (this.#isWatching) this.#check();
  }

  #lose(error: unknown): void {
    if (!this.#isWatching) return;
    this.#cancel();
    this.#mode = "lost";
    this.#options.lost(error);
  }

  #expiryError(): LockdError {
    const { what } = this.#options;
    const why = this.#mode === "ending" ? "has ended" : "could not be renewed in time";
    return failure("lease_expired", `${what} ${why}`, { cause: this.#lastError });
  }

  /**
   * Sets `wasBlocked` if this thread was so busy that the timer fired after the deadline, and was
   * late by the whole time that a renewal has. A small delay proves nothing: every timer is a
   * little late, including the one that ends a wait for the server.
   */
  #detectBlockedLoop(): void {
    if (this.#dueAt === undefined) return;
    const { clock } = this.#options;
    const now = clock.monotonicMs();
    const lateMs = now - this.#dueAt;
    if (
      lateMs < Math.max(this.#roomMs, unreadMs) ||
      now < this.#stopAt ||
      clock.busyMs === undefined
    )
      return;
    this.#wasBlocked ||= clock.busyMs() - this.#busyMs >= lateMs * busyFraction;
  }
}
