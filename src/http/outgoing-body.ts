import { isReplayable } from "../api/bodies.ts";
import type { BodyIn } from "../api/lockd.ts";

/** A request body that tracks whether reading has begun and whether its source failed. */
export class OutgoingBody {
  /** True when it can be sent any number of times. */
  readonly replayable: boolean;
  /** Bytes, when known beforehand. */
  readonly size: number | undefined;
  /** The error thrown by the caller's stream; it is not a transport failure. */
  failure: { readonly cause: unknown } | undefined;
  readonly #source: BodyIn;
  #touched = false;

  constructor(source: BodyIn) {
    this.#source = source;
    this.replayable = isReplayable(source);
    if (isReplayable(source)) this.size = "size" in source ? source.size : source.byteLength;
  }

  /** True when it can be sent once more. */
  get sendable(): boolean {
    return this.replayable || !this.#touched;
  }

  open(): Uint8Array | AsyncIterable<Uint8Array> {
    const source = this.#source;
    return source instanceof Uint8Array ? source : this.#watch(source);
  }

  async *#watch(source: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    this.#touched = true;
    try {
      yield* source;
    } catch (cause) {
      this.failure = { cause };
      throw cause;
    }
  }
}
