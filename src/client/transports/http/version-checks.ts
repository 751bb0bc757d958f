/** Which endpoints may get calls over HTTP. The calls that wait for one endpoint share its check. */
import { type AttemptLimits, type AttemptResult, LimitWatch } from "../attempt.ts";

/** Resolves with undefined if the endpoint has passed. */
type Check = (signal: AbortSignal) => Promise<AttemptResult | undefined>;

interface RunningCheck {
  readonly result: ReturnType<Check>;
  /** Ends the check when its last waiter has left. */
  readonly abort: AbortController;
  waiters: number;
}

export class VersionChecks {
  readonly #passed = new Set<string>();
  readonly #running = new Map<string, RunningCheck>();

  hasPassed(endpoint: string): boolean {
    return this.#passed.has(endpoint);
  }

  /** Another process may respond at this endpoint from now on. */
  forget(endpoint: string): void {
    this.#passed.delete(endpoint);
  }

  /** Resolves when the running checks have ended; undefined if there are none. */
  settled(): Promise<unknown> | undefined {
    if (this.#running.size === 0) return undefined;
    return Promise.allSettled(this.#running.values().map(({ result }) => result));
  }

  /**
   * Starts a check or joins the running one. The check has no limits of its own, so that each call
   * waits for exactly as long as its limits allow. @throws the reason of an abort
   */
  async wait(endpoint: string, limits: AttemptLimits, check: Check): ReturnType<Check> {
    limits.signal?.throwIfAborted();
    const running = this.#running.getOrInsertComputed(endpoint, () => this.#start(endpoint, check));
    const { promise, resolve, reject } = Promise.withResolvers<AttemptResult | undefined>();
    const watch = new LimitWatch(limits, {
      giveUp: reject,
      cut: (reason, cause) => {
        // The check's connection may be dead, so later calls must not wait for it.
        this.#remove(endpoint, running);
        watch.lost();
        resolve({ kind: "fault", sent: false, reason, cause });
      },
    });
    running.waiters += 1;
    running.result.then(resolve, reject);
    try {
      return await promise;
    } finally {
      watch.release();
      running.waiters -= 1;
      if (running.waiters === 0) {
        this.#remove(endpoint, running);
        running.abort.abort();
      }
    }
  }

  #start(endpoint: string, check: Check): RunningCheck {
    const abort = new AbortController();
    const result = check(abort.signal).then((refusal) => {
      if (refusal === undefined) this.#passed.add(endpoint);
      return refusal;
    });
    return { result, abort, waiters: 0 };
  }

  #remove(endpoint: string, running: RunningCheck): void {
    if (this.#running.get(endpoint) === running) this.#running.delete(endpoint);
  }
}
