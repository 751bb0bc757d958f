/** The enqueues that `close` waits for: a closing transport would refuse their further requests. */
import { LockdError, LockdTimeoutError } from "../../api/errors.ts";
import { closedError, type TransportCall } from "../../api/transport-call.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import { withinGrace } from "../../platform/pause.ts";

export class OpenEnqueues {
  #count = 0;
  #onIdle: (() => void) | undefined;

  begin(): void {
    this.#count += 1;
  }

  end(): void {
    this.#count -= 1;
    if (this.#count === 0) this.#onIdle?.();
  }

  /** Resolves with what is left of the time; undefined if no enqueue is open. */
  finish(clock: ClientClock, timeoutMs: number): Promise<number> | undefined {
    if (this.#count === 0) return undefined;
    const endMs = clock.monotonicMs() + timeoutMs;
    const idle = new Promise<void>((resolve) => (this.#onIdle = resolve));
    const waited = withinGrace(clock, idle, AbortSignal.abort(), timeoutMs);
    return waited.then(() => Math.max(0, endMs - clock.monotonicMs()));
  }
}

/** A call that was made before `close` is no wrong use of a closed client: it ran out of time. */
export function errorOfOpenEnqueue(error: unknown, { signal }: TransportCall): unknown {
  if (signal?.aborted === true) return error;
  if (!(error instanceof LockdError) || error.message !== closedError().message) return error;
  const message = "the client was closed, and this enqueue did not end within closeTimeoutMs";
  const timeout = new LockdTimeoutError("timeout", message, { ...error, operation: "enqueue" });
  const { enqueued } = error;
  return enqueued === undefined ? timeout : Object.assign(timeout, { enqueued });
}
