import type { LockdCall } from "../../../api/lockd.ts";
import type { ClientClock } from "../../../platform/client-ports.ts";
import { timerMsMax, untilAborted } from "../../../platform/pause.ts";
import { limitedSignal } from "../../call-options.ts";

interface InlineCall {
  readonly operation: string;
  readonly changes: boolean;
}

/**
 * Gives calls to an in-process engine what HTTP calls have: timeouts, aborts, and a process that
 * stays alive during the call (the engine's own timers are unreferenced).
 */
export class InlineCalls {
  readonly #clock: ClientClock;
  #running = 0;
  #awake: NodeJS.Timeout | undefined;

  constructor(clock: ClientClock) {
    this.#clock = clock;
  }

  run<T>(facts: InlineCall, call: LockdCall, run: (call: LockdCall) => Promise<T>): Promise<T> {
    return this.whileAwake(() => this.#limited(facts, call, run));
  }

  /** Keeps the process alive meanwhile. */
  async whileAwake<T>(work: () => Promise<T>): Promise<T> {
    this.#running += 1;
    this.#awake ??= setInterval(() => {}, timerMsMax);
    try {
      return await work();
    } finally {
      this.#running -= 1;
      if (this.#running === 0) {
        clearInterval(this.#awake);
        this.#awake = undefined;
      }
    }
  }

  async #limited<T>(
    { operation, changes }: InlineCall,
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
