import type { LockdCall } from "../../api/lockd.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import { keepAwake, untilAborted } from "../../platform/pause.ts";
import { limitedSignal } from "../calls/call-options.ts";

interface InlineCallInfo {
  readonly operation: string;
  readonly changes: boolean;
}

/**
 * Makes one attempt at an engine in this process, with what an HTTP request has: a timeout, an
 * abort, and a process that stays alive meanwhile (the engine's own timers are unreferenced).
 */
export class InProcessTransport {
  readonly #clock: ClientClock;
  #running = 0;
  #keepAliveTimer: NodeJS.Timeout | undefined;

  constructor(clock: ClientClock) {
    this.#clock = clock;
  }

  run<T>(info: InlineCallInfo, call: LockdCall, run: (call: LockdCall) => Promise<T>): Promise<T> {
    const hasLimits = call.signal !== undefined || call.timeoutMs !== undefined;
    return this.whileAwake(() => (hasLimits ? this.#runLimited(info, call, run) : run(call)));
  }

  /** Keeps the process alive meanwhile. */
  async whileAwake<T>(work: () => Promise<T>): Promise<T> {
    this.#running += 1;
    this.#keepAliveTimer ??= keepAwake(this.#clock);
    try {
      return await work();
    } finally {
      this.#running -= 1;
      if (this.#running === 0) {
        clearInterval(this.#keepAliveTimer?.unref());
        this.#keepAliveTimer = undefined;
      }
    }
  }

  async #runLimited<T>(
    { operation, changes }: InlineCallInfo,
    call: LockdCall,
    run: (call: LockdCall) => Promise<T>,
  ): Promise<T> {
    call.signal?.throwIfAborted();
    const limit = limitedSignal(this.#clock, call, operation, changes);
    try {
      return await untilAborted(run({ ...call, signal: limit.signal }), limit.signal);
    } finally {
      limit.done();
    }
  }
}
