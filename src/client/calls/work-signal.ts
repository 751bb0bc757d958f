/**
 * The signal that a program's function gets: a handler, or the body of a transaction. It follows
 * its sources until `end`.
 *
 * `AbortSignal.any` would leak here. Node keeps its result while that has a listener and a source
 * may still abort, and programs rarely remove their listeners. With a source such as a shutdown
 * signal, all that a listener refers to would stay until the process ends.
 */
export class WorkSignal {
  readonly #sources: readonly (AbortSignal | undefined)[];
  #controller: AbortController | undefined;
  #listener: (() => void) | undefined;
  #isOver = false;

  constructor(sources: readonly (AbortSignal | undefined)[]) {
    this.#sources = sources;
  }

  /** Created on demand: a signal costs more than the rest of a short handler's run. */
  get signal(): AbortSignal {
    return this.#started().signal;
  }

  abort(reason: unknown): void {
    this.#started().abort(reason);
  }

  /** The function has ended: the sources no longer refer to the signal. */
  end(): void {
    this.#isOver = true;
    if (this.#listener === undefined) return;
    for (const source of this.#sources) source?.removeEventListener("abort", this.#listener);
  }

  #started(): AbortController {
    if (this.#controller !== undefined) return this.#controller;
    const controller = new AbortController();
    this.#controller = controller;
    const follow = (): void => {
      const aborted = this.#sources.find((source) => source?.aborted);
      if (aborted !== undefined) controller.abort(aborted.reason);
    };
    follow();
    if (this.#isOver) return controller;
    this.#listener = follow;
    for (const source of this.#sources) source?.addEventListener("abort", follow);
    return controller;
  }
}
