/**
 * Tells the user when a store stops responding, and when it responds again. Requests are retried
 * for minutes, so a process that only waits would otherwise say nothing for that long.
 */
import type { Clock, ScheduledCall } from "../../../ports/clock.ts";
import type { OutageListener } from "../storage/log/log-ports.ts";

/**
 * Seconds from the first sign of an outage to the warning. That sign may take 5 s: the pause
 * between two polls, and the timeout of one request.
 */
const quietSeconds = 8;

export class OutageWatch implements OutageListener {
  readonly #clock: Pick<Clock, "schedule">;
  readonly #say: (text: string, isWarning: boolean) => void;
  /** A store that has never responded is reported by the call that opens it. */
  #state: "unreached" | "up" | "down" = "unreached";
  #timer: ScheduledCall | undefined;

  constructor(clock: Pick<Clock, "schedule">, say: (text: string, isWarning: boolean) => void) {
    this.#clock = clock;
    this.#say = say;
  }

  suspect(store: string, reason: string): void {
    if (this.#state !== "up" || this.#timer !== undefined) return;
    // Single seconds are counted, so that a process that was suspended or blocked counts only one.
    const countDown = (seconds: number): void => {
      if (seconds > 0) this.#timer = this.#clock.schedule(1_000, () => countDown(seconds - 1));
      else {
        this.#state = "down";
        this.#say(`${store} is unavailable at ${now()}, and lockd keeps trying: ${reason}`, true);
      }
    };
    countDown(quietSeconds);
  }

  responded(store: string): void {
    this.cancel();
    if (this.#state === "down") this.#say(`${store} is available again at ${now()}`, false);
    this.#state = "up";
  }

  cancel(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }
}

/** The time also tells two outages apart: a command prints each distinct notice only once. */
const now = (): string => new Date().toISOString();
