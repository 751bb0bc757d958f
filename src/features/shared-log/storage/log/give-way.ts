/**
 * Keeps fast writers from starving a slow one. A writer that always wins the race for the next
 * frame sees nothing of those that lose. So a writer that keeps losing asks by a hint, and the
 * writers of a busy log look for that. This file decides when to ask and when to look.
 *
 * Renewals have a hint of their own, which goes first. In a crowd the writers race for the other
 * one too, and a distant holder would lose that race as well.
 */
import type { ScheduledCall } from "../../../../ports/clock.ts";
import { Hint, hintMsMax } from "./hint.ts";
import type { LogRequests } from "./log-requests.ts";
import { OpenRenewals } from "./open-renewals.ts";

/** A time in round trips of this writer, within bounds. */
interface Span {
  readonly trips: number;
  readonly msMin: number;
  readonly msMax: number;
}

/** A writer that was idle may be releasing a lease, so it is due after losing for this long. */
const idlePatienceMs = 500;
/** Busy writers of equal speed seldom lose this long by chance. Each hint stops them all. */
const busyPatience: Span = { trips: 80, msMin: 1_000, msMax: 15_000 };
/** Nor do they write this many frames in a round trip. A writer that sees more is due at once. */
const equalFramesPerTripMax = 0.9;

/** A writer is busy after so many frames, unless it has been idle since. */
const busyWinsMin = 2;
const idleAfter: Span = { trips: 12, msMin: 2_000, msMax: 5_000 };

/** Between two looks for the hint. Winners look more often, since they are the ones to stop. */
const winnerLooks: Span = { trips: 25, msMin: 250, msMax: 1_500 };
/** Writers that queue starve nobody who queues too. */
const queuedLooks: Span = { trips: 25, msMin: 1_000, msMax: 1_500 };
const loserLooks: Span = { trips: 40, msMin: 500, msMax: 6_000 };
const pausedLooks: Span = { trips: 2, msMin: 100, msMax: 500 };
const askerLooksMs = 1_000;

/** A slower log leaves every writer time between its frames. */
const busyFramesPerSecondMin = 1;

/** A renewal that has lost no race asks after this time. It may be reading, queueing or paused. */
const renewalPatienceMs = 1_500;
/** After this time a renewal pauses for nobody, so that one hint serves all that are open. */
const renewalPauseMsMax = 2_000;

/** The hint of a writer that was idle outlasts its win: a call that timed out is sent again. */
const lingering: Span = { trips: 2, msMin: 0, msMax: 600 };

interface Losing {
  /** By the log's clock, like `dueAt`. */
  readonly since: number;
  /** The log's last frame at the first loss. */
  readonly frame: number;
  /** From when this writer may ask. It is the content of its hint. */
  dueAt: number;
  timer?: ScheduledCall;
  /** Set if only a read is losing: when it last made progress. Nothing says that it has failed. */
  readAt?: number;
}

export class GiveWay {
  readonly renewals: OpenRenewals;
  readonly #turnHint: Hint;
  readonly #renewalHint: Hint;
  readonly #requests: LogRequests;
  readonly #signal: AbortSignal;
  /** Undefined unless the last append has lost its race. */
  #losing: Losing | undefined;
  #winsSinceIdle = 0;
  /** The time of the last race, or the end of the last pause. */
  #activeMs = -Infinity;
  /** The shortest time that a request is known to have taken. */
  #tripMs = Infinity;
  #looked: { readonly ms: number; readonly frame: number } | undefined;
  /** When this process last read a frame of another. */
  #othersWroteMs = -Infinity;
  /** The content of the renewals' hint; Infinity unless they ask. */
  #renewalDueAt = Infinity;

  constructor(requests: LogRequests, signal: AbortSignal) {
    this.#requests = requests;
    this.#signal = signal;
    const onTrip = (ms: number): void => this.#noteTrip(ms);
    const hint = (name: string, dueAt: () => number): Hint =>
      new Hint({ name, requests, signal, dueAt, onTrip });
    this.#turnHint = hint("turn-wanted", () => this.#losing?.dueAt ?? Infinity);
    this.#renewalHint = hint("renewal-wanted", () => this.#renewalDueAt);
    this.renewals = new OpenRenewals(requests.clock, {
      onWaiting: () => this.#askForRenewals(),
      onOver: () => this.#stopAskingForRenewals(),
    });
  }

  /** True if this process has not read a frame of another lately. */
  get isAlone(): boolean {
    return this.#requests.clock.monotonicMs() - this.#othersWroteMs > idleAfter.msMin;
  }

  /** True while a hint asks others to give way to this writer. */
  get isAsking(): boolean {
    return this.#turnHint.isAsking || this.#renewalHint.isAsking;
  }

  /** True while other writers hold up the renewals of this one. */
  get isRenewalDue(): boolean {
    return this.#renewalDueAt < Infinity;
  }

  /** True while another writer is to go first. */
  get isPaused(): boolean {
    const isAsked = this.#renewalHint.isPaused || (this.#turnHint.isPaused && !this.isRenewalDue);
    return isAsked && this.renewals.waitedMs < renewalPauseMsMax;
  }

  /** For how long this writer has lost every race. */
  get losingMs(): number {
    return this.#losing === undefined ? 0 : this.#requests.clock.wallMs() - this.#losing.since;
  }

  /** @param frame the log's last frame */
  noteWin(frame: number, isQueueing: boolean): void {
    this.#noteRace();
    this.#winsSinceIdle += 1;
    this.stopLosing(this.#winsSinceIdle === 1 ? this.#msOf(lingering) : 0);
    this.#lookIfDue(frame, isQueueing ? queuedLooks : winnerLooks);
  }

  /** @param tookMs the time of the lost race, which takes two requests */
  noteLoss(frame: number, tookMs: number): void {
    const now = this.#requests.clock.wallMs();
    this.#noteTrip(tookMs / 2);
    this.#noteRace();
    if (this.#losing === undefined) {
      const isBusy = this.#winsSinceIdle >= busyWinsMin;
      const patienceMs = isBusy ? this.#msOf(busyPatience) : idlePatienceMs;
      const since = now - tookMs;
      this.#losing = { since, frame, dueAt: Math.round(since + patienceMs) };
      this.#askAfter(this.#losing, patienceMs - tookMs);
    }
    const losing = this.#losing;
    const trips = this.losingMs / this.#tripMs;
    const isOutrun = frame - losing.frame > equalFramesPerTripMax * trips;
    if (isOutrun && this.losingMs > idlePatienceMs) this.#becomeDue(losing);
    this.#lookIfDue(frame, loserLooks);
  }

  /** To be called when a read of the log does not reach its tail, because others write faster. */
  noteOutrun(frame: number): void {
    const now = this.#requests.clock.wallMs();
    this.#losing ??= { since: now, frame, dueAt: Infinity, readAt: now };
    if (this.#losing.readAt !== undefined) this.#losing.readAt = now;
    this.#becomeDue(this.#losing);
  }

  noteForeignFrame(): void {
    this.#othersWroteMs = this.#requests.clock.monotonicMs();
  }

  noteTail(): void {
    if (this.#losing?.readAt !== undefined) this.stopLosing(this.#msOf(lingering));
  }

  /** To be called when the batches that have lost need no frame any more. */
  stopLosing(lingerMs = 0): void {
    if (this.#losing === undefined) return;
    this.#losing.timer?.cancel();
    this.#losing = undefined;
    this.#turnHint.withdraw(lingerMs);
  }

  /** Awaited before an append. Undefined if nobody is to go first. @throws the signal's reason */
  pause(): Promise<void> | undefined {
    return this.isPaused ? this.#pause() : undefined;
  }

  /** Resolves when this writer's hints are removed. */
  async finish(): Promise<void> {
    this.#othersWroteMs = -Infinity;
    this.#stopAskingForRenewals();
    await Promise.all([this.#turnHint.idle(), this.#renewalHint.idle()]);
  }

  async #pause(): Promise<void> {
    const { clock, ports } = this.#requests;
    for (let looks = 0; this.isPaused; looks += 1) {
      const hint = this.#renewalHint.isPaused ? this.#renewalHint : this.#turnHint;
      // Every other round only waits for the response.
      if (looks % 2 === 1) hint.look();
      await ports.pause(this.#msOf(pausedLooks) / 2, this.#signal);
    }
    this.#activeMs = clock.monotonicMs();
  }

  #noteRace(): void {
    const nowMs = this.#requests.clock.monotonicMs();
    const wasIdle = this.#losing === undefined && nowMs - this.#activeMs > this.#msOf(idleAfter);
    if (wasIdle) this.#winsSinceIdle = 0;
    this.#activeMs = nowMs;
  }

  #becomeDue(losing: Losing): void {
    const now = this.#requests.clock.wallMs();
    if (losing.dueAt <= now) return;
    losing.dueAt = now;
    this.#askAfter(losing, 0);
  }

  /** A timer asks, because a distant writer may read for seconds before it can lose again. */
  #askAfter(losing: Losing, delayMs: number): void {
    losing.timer?.cancel();
    losing.timer = this.#requests.clock.schedule(Math.max(0, delayMs) + 1, () => {
      if (this.#signal.aborted) return;
      const silentMs = this.#requests.clock.wallMs() - (losing.readAt ?? Infinity);
      if (silentMs > hintMsMax) return this.stopLosing();
      if (!this.isRenewalDue) this.#turnHint.look();
      this.#askAfter(losing, askerLooksMs);
    });
  }

  #lookIfDue(frame: number, span: Span): void {
    const ms = this.#requests.clock.monotonicMs();
    this.#looked ??= { ms, frame };
    const sinceMs = ms - this.#looked.ms;
    if (sinceMs < this.#msOf(span) || !this.#renewalHint.mayPause) return;
    const isBusy = frame - this.#looked.frame >= (busyFramesPerSecondMin * sinceMs) / 1000;
    this.#looked = { ms, frame };
    if (!isBusy) return;
    if (this.#turnHint.mayPause) this.#turnHint.look();
    this.#renewalHint.look();
  }

  #askForRenewals(): void {
    const { since, waitedMs } = this.renewals;
    // A store that is merely slow or down is no reason to ask.
    const othersWrite = this.#requests.clock.monotonicMs() - this.#othersWroteMs < hintMsMax;
    const isLate = this.#losing !== undefined || waitedMs >= renewalPatienceMs;
    if (othersWrite && isLate) this.#renewalDueAt = since;
    if (this.isRenewalDue && !this.#signal.aborted) this.#renewalHint.look();
  }

  #stopAskingForRenewals(): void {
    if (!this.isRenewalDue) return;
    this.#renewalDueAt = Infinity;
    this.#renewalHint.withdraw();
  }

  #noteTrip(ms: number): void {
    this.#tripMs = Math.min(this.#tripMs, ms);
  }

  /** Before its first request is timed, a writer counts as 40 ms away. */
  #msOf({ trips, msMin, msMax }: Span): number {
    const tripMs = Number.isFinite(this.#tripMs) ? this.#tripMs : 40;
    return Math.min(Math.max(msMin, trips * tripMs), msMax);
  }
}
