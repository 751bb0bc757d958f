/** What may end one try of a call from outside: its signal, its time limit, a silent server. */
import type { ClientClock } from "../../../platform/client-ports.ts";

export interface CallLimits {
  readonly clock: ClientClock;
  readonly signal: AbortSignal | undefined;
  /** Timeout for the response; undefined for none. */
  readonly limitMs: number | undefined;
  /** True when the limit also holds while a stream is read. */
  readonly limitCoversStream: boolean;
  /** Gets a function that breaks the connection; returns one to call when it is over. */
  readonly watch?: ((cut: (cause: Error) => void) => () => void) | undefined;
}

/** The limits for the rest of a try that began at the monotonic time `startedAt`. */
export function limitsLeft<Limits extends CallLimits>(limits: Limits, startedAt: number): Limits {
  const { clock, limitMs } = limits;
  if (limitMs === undefined) return limits;
  return { ...limits, limitMs: Math.max(1, limitMs - Math.floor(clock.monotonicMs() - startedAt)) };
}

/** A try that is under way. */
export interface Interruptible {
  /** Its caller gets `reason`. */
  giveUp(reason: unknown): void;
  /** It ends with a fault. */
  cut(reason: "time" | "connection", cause: Error): void;
}

/** Interrupts a try when one of its limits says so. */
export class LimitWatch {
  readonly #limits: CallLimits;
  readonly #running: Interruptible;
  readonly #timer: { cancel(): void } | undefined;
  readonly #unwatch: (() => void) | undefined;

  constructor(limits: CallLimits, running: Interruptible) {
    const { clock, limitMs, signal, watch } = limits;
    this.#limits = limits;
    this.#running = running;
    signal?.addEventListener("abort", this, { once: true });
    if (limitMs !== undefined) {
      this.#timer = clock.schedule(limitMs, () =>
        running.cut("time", new Error(`no complete answer within ${Math.round(limitMs)} ms`)),
      );
    }
    this.#unwatch = watch?.((cause) => running.cut("connection", cause));
  }

  /** Called by the signal. */
  handleEvent(): void {
    this.#running.giveUp(this.#limits.signal?.reason);
  }

  /** The answer has turned out to be a stream. */
  streaming(): void {
    if (!this.#limits.limitCoversStream) this.#timer?.cancel();
  }

  release(): void {
    this.#timer?.cancel();
    this.#unwatch?.();
    this.#limits.signal?.removeEventListener("abort", this);
  }
}
