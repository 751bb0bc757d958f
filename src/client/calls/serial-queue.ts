import { LockdTimeoutError } from "../../api/errors.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import { untilAborted } from "../../platform/pause.ts";
import type { CallOptions } from "./call-types.ts";
import { restartMsMax } from "./holder-calls.ts";

interface Turn {
  readonly timeoutMs: number;
  deadlineMs: number;
  /** Set only where a timeout can end the wait, because it costs two promises. */
  reject?: (error: unknown) => void;
  /** The end of its own wait for a restart, once it has queued behind such a wait. */
  waitEndsMs?: number;
}

/**
 * Runs calls one after the other, in call order; a failed one does not stop the next. The time in
 * the queue counts for a call only while its server is away, or the waits would add up.
 */
export class SerialQueue {
  readonly #clock: ClientClock;
  readonly #queued = new Set<Turn>();
  #running: Turn | undefined;
  #last: Promise<unknown> = Promise.resolve();

  constructor(clock: ClientClock) {
    this.#clock = clock;
  }

  /** Work is dropped if its signal aborts before it starts. */
  run<T>(work: () => Promise<T>, { signal, timeoutMs = Infinity }: CallOptions = {}): Promise<T> {
    const deadlineMs = timeoutMs === Infinity ? Infinity : this.#clock.monotonicMs() + timeoutMs;
    const turn: Turn = { timeoutMs, deadlineMs };
    this.#queued.add(turn);
    const result = this.#last.then(() => {
      if (!this.#queued.delete(turn)) throw timedOutError();
      this.#running = turn;
      signal?.throwIfAborted();
      return work();
    });
    const end = (): void => {
      this.#running = undefined;
    };
    this.#last = result.then(end, end);
    const isFirst = this.#running === undefined && this.#queued.size === 1;
    if (isFirst || timeoutMs === Infinity) return untilAborted(result, signal);
    const limited = new Promise<T>((resolve, reject) => {
      turn.reject = reject;
      result.then(resolve, reject);
    });
    return untilAborted(limited, signal);
  }

  /** How long the running call may still wait for a restart. */
  leftMs(): number {
    return (this.#running?.waitEndsMs ?? Infinity) - this.#clock.monotonicMs();
  }

  /** Fails the queued calls whose timeouts end during the pause. */
  readonly onRestartPause = (pauseMs: number): void => {
    const nowMs = this.#clock.monotonicMs();
    for (const turn of this.#queued) {
      if (turn.waitEndsMs === undefined) {
        // The time before the outage does not count, as behind a long upload.
        turn.deadlineMs = Math.max(turn.deadlineMs, nowMs - pauseMs + turn.timeoutMs);
        turn.waitEndsMs = Math.min(turn.deadlineMs, nowMs + restartMsMax);
      }
      if (nowMs + pauseMs < turn.deadlineMs) continue;
      this.#queued.delete(turn);
      turn.reject?.(timedOutError());
    }
  };
}

function timedOutError(): LockdTimeoutError {
  const message = "the call timed out while an earlier one of its lease waited for the server";
  return new LockdTimeoutError("timeout", message);
}
