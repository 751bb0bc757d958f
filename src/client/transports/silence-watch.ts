/** Measures for how long a server has neither taken nor sent a byte of one attempt. */
import type { ClientClock } from "../../platform/client-ports.ts";

export interface Silence {
  readonly silentMs: number;
  /** Bytes of the request that were handed to the connection. */
  readonly sentBytes: number;
  /** Aborts when the attempt is over. */
  readonly signal: AbortSignal;
}

/**
 * - a number: the silence may last that many milliseconds more.
 * - `lost`: the server responds, but this attempt will get nothing.
 * - `silent`: the attempt has timed out.
 */
export type SilenceVerdict = number | "lost" | "silent";

export interface SilenceLimit {
  readonly ms: number;
  /** Decides what follows a silence of `ms`; default: `silent`. */
  readonly check?: ((silence: Silence) => Promise<SilenceVerdict>) | undefined;
}

/** An attempt that is under way. */
export interface Interruptible {
  /** Rejects the attempt with `reason`. */
  giveUp(reason: unknown): void;
  /** Ends the attempt with a `TransportFault`. */
  cut(reason: "time" | "connection", cause: Error): void;
  /** When the server last finished a call that was ahead of this one on the same connection. */
  advancedMs?(): number;
}

/** A timer that runs later than this shows that this process was blocked or stopped. */
const lateMsMax = 1_000;

export class SilenceWatch {
  readonly #clock: ClientClock;
  readonly #limit: SilenceLimit;
  readonly #running: Interruptible;
  readonly #startedMs: number;
  #sinceMs: number;
  #dueMs = 0;
  #sentBytes = 0;
  #isHeld = false;
  #wasLate = false;
  #timer: { cancel(): void } | undefined;
  #checking: AbortController | undefined;

  constructor(clock: ClientClock, limit: SilenceLimit, running: Interruptible) {
    this.#clock = clock;
    this.#limit = limit;
    this.#running = running;
    this.#startedMs = clock.monotonicMs();
    this.#sinceMs = this.#startedMs;
    this.#arm(this.#startedMs, limit.ms);
  }

  /** The silence begins anew. */
  restart(): void {
    this.#sinceMs = this.#clock.monotonicMs();
    this.#isHeld = false;
    this.#wasLate = false;
  }

  /** No time counts until `restart`, because the client waits for its own producer or reader. */
  hold(): void {
    this.#isHeld = true;
  }

  countSent(bytes: number): void {
    this.#sentBytes += bytes;
  }

  cancel(): void {
    this.#timer?.cancel();
    this.#checking?.abort();
  }

  #arm(nowMs: number, delayMs: number): void {
    this.#dueMs = nowMs + delayMs;
    this.#timer = this.#clock.schedule(delayMs, () => this.#onTimer());
  }

  #onTimer(): void {
    const nowMs = this.#clock.monotonicMs();
    const { ms, check } = this.#limit;
    // The response may be waiting unread. Once only, or a busy process would never time out.
    const isLate = nowMs - this.#dueMs > lateMsMax && !this.#wasLate;
    this.#wasLate ||= isLate;
    this.#sinceMs = Math.max(this.#sinceMs, this.#running.advancedMs?.() ?? -Infinity);
    const leftMs = this.#isHeld || isLate ? ms : this.#sinceMs + ms - nowMs;
    if (leftMs >= 1) this.#arm(nowMs, leftMs);
    else if (check === undefined) this.#end("silent");
    else void this.#check(check, nowMs - this.#sinceMs);
  }

  async #check(check: NonNullable<SilenceLimit["check"]>, silentMs: number): Promise<void> {
    const sinceMs = this.#sinceMs;
    this.#checking ??= new AbortController();
    const { signal } = this.#checking;
    const silence = { silentMs, sentBytes: this.#sentBytes, signal };
    const verdict = await check(silence).catch(() => "silent" as const);
    if (signal.aborted) return;
    const nowMs = this.#clock.monotonicMs();
    if (this.#isHeld || this.#sinceMs !== sinceMs) this.#arm(nowMs, 0);
    else if (typeof verdict === "number") this.#arm(nowMs, verdict);
    else this.#end(verdict, nowMs - sinceMs);
  }

  #end(verdict: "lost" | "silent", silentMs = this.#limit.ms): void {
    const time = `${Math.round(silentMs)} ms`;
    if (verdict === "lost") this.#running.cut("connection", new Error(`it was silent for ${time}`));
    else if (this.#sinceMs === this.#startedMs) this.#running.cut("time", timeoutAfter(silentMs));
    else this.#running.cut("time", new Error(`the server was silent for ${time}`));
  }
}

export function timeoutAfter(ms: number): Error {
  return new Error(`no complete response within ${Math.round(ms)} ms`);
}
