/** Calls let through in one turn of the event loop; a few milliseconds of work. */
export const callsPerTurn = 64;

/** For so many calls that overtake the line one is let through, so that the line never starves. */
const overtakersPerCall = 4;

/**
 * Lets those who join through in order, a few in each turn of the event loop. The server never
 * idles while somebody waits here, and between the turns it reads its sockets, so that calls which
 * need not join get ahead. Its length is bounded by the open requests.
 */
export class WaitingLine {
  readonly #waiting: (() => void)[] = [];
  #overtakers = 0;

  join(): Promise<void> {
    return new Promise((resolve) => {
      if (this.#waiting.push(resolve) === 1) setImmediate(this.#turn);
    });
  }

  /** Notes a call that went on without joining. */
  overtake(): void {
    if (this.#waiting.length > 0) this.#overtakers += 1;
  }

  readonly #turn = (): void => {
    const count = Math.max(callsPerTurn, Math.ceil(this.#overtakers / overtakersPerCall));
    this.#overtakers = 0;
    for (const goOn of this.#waiting.splice(0, count)) goOn();
    if (this.#waiting.length > 0) setImmediate(this.#turn);
  };
}
