import type { AnyOperation } from "../../api/operations/operation.ts";

export type LoadClass = NonNullable<AnyOperation["load"]>;

/** For each load class, and in `queue` for the three classes of queue calls together. */
export type CallCounts = Record<LoadClass | "queue", number>;

/** The calls that run or wait in the engine; read by metrics and by load shedding. */
export class CallsInFlight {
  readonly #now: CallCounts = { producer: 0, consumer: 0, ack: 0, queue: 0, lock: 0, query: 0 };
  #peak = { ...this.#now };

  get now(): Readonly<CallCounts> {
    return this.#now;
  }

  enter(load: LoadClass): void {
    this.#add(load, 1);
  }

  leave(load: LoadClass): void {
    this.#add(load, -1);
  }

  /**
   * The highest counts since the last call. The current ones would miss most of the load: a timer
   * runs between requests, never during one that needs no I/O.
   */
  takePeak(): Readonly<CallCounts> {
    const peak = this.#peak;
    this.#peak = { ...this.#now };
    return peak;
  }

  #add(counted: keyof CallCounts, by: number): void {
    const count = this.#now[counted] + by;
    this.#now[counted] = count;
    if (count > this.#peak[counted]) this.#peak[counted] = count;
    if (counted === "producer" || counted === "consumer" || counted === "ack") {
      this.#add("queue", by);
    }
  }
}
