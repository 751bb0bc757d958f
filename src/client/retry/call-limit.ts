import type { TransportCall } from "../../api/transport-call.ts";
import type { ClientClock } from "../../platform/client-ports.ts";

/** Shares one timeout among the several requests that make up a call. */
export class CallLimit {
  readonly #clock: ClientClock;
  readonly #call: TransportCall;
  readonly #endMs: number;

  constructor(clock: ClientClock, call: TransportCall) {
    this.#clock = clock;
    this.#call = call;
    this.#endMs = clock.monotonicMs() + (call.timeoutMs ?? Number.POSITIVE_INFINITY);
  }

  /** The call with its remaining timeout, which is never 0: that would not be a valid limit. */
  get left(): TransportCall {
    const { timeoutMs } = this.#call;
    if (timeoutMs === undefined) return this.#call;
    const leftMs = this.#endMs - this.#clock.monotonicMs();
    return { ...this.#call, timeoutMs: Math.max(Math.min(1, timeoutMs), leftMs) };
  }

  /** As `left`, for a request that is worth no more than `ms`. */
  atMost(ms: number): TransportCall {
    const { left } = this;
    return { ...left, timeoutMs: Math.min(ms, left.timeoutMs ?? ms) };
  }

  outlasts(ms: number): boolean {
    return this.#clock.monotonicMs() + ms < this.#endMs;
  }
}
