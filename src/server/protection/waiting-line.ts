/** Calls let through in one turn of the event loop; a few milliseconds of work. */
export const callsPerTurn = 64;

/**
 * Lets those who join through in order, a few in each turn of the event loop. The server never
 * idles while somebody waits here, and between the turns it reads its sockets, so that calls which
 * need not join get ahead. Its length is bounded by the open requests.
 */
export class WaitingLine {
  readonly #waiting: (() => void)[] = [];

  join(): Promise<void> {
    return new Promise((resolve) => {
      if (this.#waiting.push(resolve) === 1) setImmediate(this.#turn);
    });
  }

  readonly #turn = (): void => {
    for (const goOn of this.#waiting.splice(0, callsPerTurn)) goOn();
    if (this.#waiting.length > 0) setImmediate(this.#turn);
  };
}
