/**
 * Finds out whether a process manager has signalled a command behind its worker's back, as pm2 and
 * systemd do by default. The exit code of such a command says nothing about its job.
 *
 * The watchdog is the witness: it gets the same signal, and neither lockd nor a terminal sends it
 * one. The processes are signalled one by one, in any order, so any sign of a signal is a reason to
 * wait for the others. In doubt the command counts as interrupted, because a job may run twice but
 * must not be lost.
 */
import { constants } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import type { Watchdog } from "../fencing/watchdog.ts";
import { endingSignals } from "../process/signals.ts";

/** Milliseconds that a manager may take to signal all processes, and between checks meanwhile. */
const spreadMs = 500;
const pollMs = 10;

/**
 * A command may exit from a trap before anybody else is signalled. Only a wait reveals that, so it
 * lasts a fraction of the command's time that nobody notices, up to a maximum in milliseconds.
 */
const blindWaitFraction = 0.02;
const blindWaitMsMax = 100;

/** Milliseconds that an interrupted job waits for its worker's signal, which may never come. */
const workerSignalMsMax = 2_000;

export const interruptedText =
  "warning: the command exited with 0 after a signal to the worker's other processes, so its job " +
  "may be unfinished and comes again unless it expires; signal only the worker " +
  "(pm2: treekill: false; systemd: KillMode=mixed)";

/** Covers one command. Signals from before its construction do not count. */
export class Interruption {
  readonly #watchdog: Watchdog;
  readonly #signalsBefore: number;
  readonly #startedAt = performance.now();
  #workerSignalAt: number | undefined;

  constructor(watchdog: Watchdog) {
    this.#watchdog = watchdog;
    this.#signalsBefore = watchdog.signals;
  }

  get isReported(): boolean {
    return this.#watchdog.signals > this.#signalsBefore;
  }

  noteWorkerSignal(): void {
    this.#workerSignalAt = performance.now();
  }

  /** Call this as soon as the command has ended. @returns true if it was interrupted */
  async check(exitCode: number): Promise<boolean> {
    const blindMs = (performance.now() - this.#startedAt) * blindWaitFraction;
    if (blindMs >= 1) await sleep(Math.min(blindMs, blindWaitMsMax));
    const isEnding = (): boolean => this.#workerSignalAt !== undefined;
    let hasAnswered = this.isReported || (await this.#watchdog.catchUp());
    const diedOfSignal = endingSignals.some((name) => exitCode === 128 + constants.signals[name]);
    const suspectedAt = diedOfSignal ? performance.now() : this.#workerSignalAt;
    if (suspectedAt !== undefined) {
      await waitFor(() => this.isReported, suspectedAt + spreadMs);
      hasAnswered = this.isReported || (await this.#watchdog.catchUp());
    }
    if (!this.isReported) return !hasAnswered && isEnding();
    // Until its own signal arrives, the worker would take the job again.
    await waitFor(isEnding, performance.now() + workerSignalMsMax);
    return true;
  }
}

async function waitFor(condition: () => boolean, until: number): Promise<void> {
  while (!condition() && performance.now() < until) await sleep(pollMs);
}
