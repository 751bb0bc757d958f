import type { Clock, ScheduledCall } from "../../../../ports/clock.ts";
import type { EndRenewal } from "../../../../ports/shared-log.ts";

/** How often the listener hears that a wait goes on. */
const reportMs = 500;

/** A renewal that was given up counts as open for this long, because it is sent again. */
const retryMs = 1_000;

interface Wait {
  /** The number of its renewals that have not ended. */
  open: number;
}

interface WaitListener {
  onWaiting(): void;
  onOver(): void;
}

/**
 * Measures how long one process has waited for its renewals, through all their attempts. A wait
 * begins with the first renewal, and further ones join it until one has its response. It is over
 * when all of those have ended. Later renewals form the next wait, so that no wait lasts for ever.
 */
export class OpenRenewals {
  /** The start of the wait, by the log's clock; Infinity without one. */
  since = Infinity;
  readonly #clock: Clock;
  readonly #listener: WaitListener;
  #current: Wait = { open: 0 };
  /** Set once a renewal of the current wait has ended. */
  #next: Wait | undefined;
  /** The renewals that were given up. The next renewal to begin takes the place of the first. */
  readonly #givenUp: { readonly wait: Wait; readonly timer: ScheduledCall }[] = [];
  #reportTimer: ScheduledCall | undefined;

  constructor(clock: Clock, listener: WaitListener) {
    this.#clock = clock;
    this.#listener = listener;
  }

  get isWaiting(): boolean {
    return this.since < Infinity;
  }

  get waitedMs(): number {
    return this.isWaiting ? this.#clock.wallMs() - this.since : 0;
  }

  /** As `SharedLog.beginRenewal`. */
  begin(): EndRenewal {
    const retried = this.#givenUp.shift();
    retried?.timer.cancel();
    const wait = retried?.wait ?? this.#next ?? this.#current;
    if (retried === undefined) wait.open += 1;
    if (!this.isWaiting) this.#beginWait();
    return (isGivenUp) => (isGivenUp ? this.#awaitRetry(wait) : this.#end(wait));
  }

  #awaitRetry(wait: Wait): void {
    const timer = this.#clock.schedule(retryMs, () => {
      this.#givenUp.splice(this.#givenUp.indexOf(givenUp), 1);
      this.#end(wait);
    });
    const givenUp = { wait, timer };
    this.#givenUp.push(givenUp);
  }

  #beginWait(): void {
    const onWaiting = (): void => {
      this.#reportTimer = this.#clock.schedule(reportMs, onWaiting);
      this.#listener.onWaiting();
    };
    this.since = this.#clock.wallMs();
    this.#reportTimer = this.#clock.schedule(reportMs, onWaiting);
  }

  #end(wait: Wait): void {
    wait.open -= 1;
    this.#next ??= { open: 0 };
    if (this.#current.open > 0) return;
    this.#current = this.#next;
    this.#next = undefined;
    this.#reportTimer?.cancel();
    this.since = Infinity;
    this.#listener.onOver();
    if (this.#current.open > 0) this.#beginWait();
  }
}
