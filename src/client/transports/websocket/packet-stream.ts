/** The items that a server pushes for one call, at most a window ahead of their reader. */

type Item = Readonly<Record<string, unknown>>;

interface StreamControl {
  grantCredit(count: number): void;
  cancel(): void;
}

export class PacketStream implements AsyncIterable<Item> {
  readonly #control: StreamControl;
  /** Credit is granted in halves of the window, so that the server seldom has to stop. */
  readonly #step: number;
  readonly #items: Item[] = [];
  readonly #ended = Promise.withResolvers<void>();
  #taken = 0;
  #isClosed = false;
  #end: { readonly failure: unknown } | undefined;
  #wake: (() => void) | undefined;

  constructor(window: number, control: StreamControl) {
    this.#control = control;
    this.#step = Math.ceil(window / 2);
  }

  push(item: Item): void {
    this.#items.push(item);
    this.#wake?.();
  }

  /** Ends the stream. The reader gets what has arrived, and then the failure, if any. */
  end(failure?: unknown): void {
    this.#end ??= { failure };
    this.#ended.resolve();
    this.#wake?.();
  }

  /** The reader gets `failure` next. */
  fail(failure: unknown): void {
    this.#end ??= { failure };
    this.#isClosed = true;
    this.#wake?.();
  }

  /** Ends the reading and cancels the call at the server. Idempotent. */
  close(): void {
    if (this.#end === undefined) this.#control.cancel();
    this.fail(undefined);
  }

  /** Resolves once the server has ended the stream or the connection is lost. */
  get ended(): Promise<void> {
    return this.#ended.promise;
  }

  /** Removes and returns the items that have arrived and are unread. */
  unread(): readonly Item[] {
    return this.#items.splice(0);
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Item> {
    try {
      while (!this.#isClosed) {
        const item = this.#items.shift();
        if (item !== undefined) {
          yield item;
          this.#onItemRead();
        } else if (this.#end !== undefined) break;
        else await new Promise<void>((resolve) => (this.#wake = resolve));
      }
      if (this.#end?.failure !== undefined) throw this.#end.failure;
    } finally {
      this.close();
    }
  }

  #onItemRead(): void {
    this.#taken += 1;
    // All of the credit tells the server that the reader waits, which a queue's rate requires.
    const isDue = this.#taken >= this.#step || this.#items.length === 0;
    if (!isDue || this.#end !== undefined) return;
    this.#control.grantCredit(this.#taken);
    this.#taken = 0;
  }
}
