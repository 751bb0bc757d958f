import { BusyMap } from "../../platform/bytes/busy-map.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import { untilAborted } from "../../platform/pause.ts";
import { isTransient, limitedSignal } from "../calls/call-options.ts";
import type { CallOptions } from "../calls/call-types.ts";

/**
 * Lets the calls of one client for one key run one after the other, so that they do not conflict.
 * This only saves work: the calls are also correct when they overlap.
 */
export class KeyTurns {
  readonly #clock: ClientClock;
  /** By key, the end of the last turn; false if the server has failed in it or before it. */
  readonly #ends = new BusyMap<string, Promise<boolean>>();

  constructor(clock: ClientClock) {
    this.#clock = clock;
  }

  /** `call` limits the wait for the turn. */
  async run<T>(name: string, call: CallOptions, work: () => Promise<T>): Promise<T> {
    const before = this.#ends.get(name);
    const { promise, resolve } = Promise.withResolvers<boolean>();
    // After a failure all start at once, or each would sit out a silent server in turn.
    const end = before?.then((isHealthy) => isHealthy && promise) ?? promise;
    this.#ends.set(name, end);
    let isHealthy = true;
    try {
      if (before !== undefined) {
        const limit = limitedSignal(this.#clock, call, "modify");
        await untilAborted(before, limit.signal).finally(limit.done);
      }
      return await work().catch((error: unknown) => {
        isHealthy = !isTransient(error);
        throw error;
      });
    } finally {
      resolve(isHealthy);
      if (!isHealthy || this.#ends.get(name) === end) this.#ends.delete(name);
    }
  }
}
