import { isReplayable } from "../../api/bodies.ts";
import type { BodyIn } from "../../api/lockd.ts";
import type { BodyState } from "../retry/may-resend.ts";

/** A stream of at most this size is copied, in case its server refuses the request. */
const copiedBytesMax = 256 * 1024;

/** The bytes that HTTP sends around a body, and the type of the whole. */
export interface BodyWrapper {
  readonly contentType: string;
  readonly head: Uint8Array;
  readonly tail: Uint8Array;
}

/** A request body that tracks whether reading has begun and whether its source failed. */
export class OutgoingBody {
  /** True if the body can be sent any number of times. */
  readonly replayable: boolean;
  /** Bytes, when known beforehand. */
  readonly size: number | undefined;
  /** The error thrown by the caller's stream; it is not a transport failure. */
  failure: { readonly cause: unknown } | undefined;
  readonly #source: BodyIn;
  #isOpened = false;
  /** A copy of a short stream that was read to its end. */
  #copy: Uint8Array | undefined;

  constructor(source: BodyIn) {
    this.#source = source;
    this.replayable = isReplayable(source);
    if (isReplayable(source)) this.size = "size" in source ? source.size : source.byteLength;
  }

  get state(): BodyState {
    if (this.replayable) return "replayable";
    return !this.#isOpened || this.#copy !== undefined ? "intact" : "consumed";
  }

  /** The body's bytes, if they are in memory. */
  get whole(): Uint8Array | undefined {
    return this.#source instanceof Uint8Array ? this.#source : this.#copy;
  }

  open(wrapper?: BodyWrapper): Uint8Array | AsyncIterable<Uint8Array> {
    const source = this.#copy ?? this.#source;
    if (!(source instanceof Uint8Array)) return this.#watch(source, wrapper);
    return wrapper === undefined ? source : Buffer.concat([wrapper.head, source, wrapper.tail]);
  }

  async *#watch(
    source: AsyncIterable<Uint8Array>,
    wrapper?: BodyWrapper,
  ): AsyncGenerator<Uint8Array> {
    this.#isOpened = true;
    if (wrapper !== undefined) yield wrapper.head;
    try {
      let chunks: Uint8Array[] | undefined = this.replayable ? undefined : [];
      let size = 0;
      for await (const chunk of source) {
        size += chunk.byteLength;
        if (size > copiedBytesMax) chunks = undefined;
        // The source may reuse its buffer.
        chunks?.push(Buffer.from(chunk));
        yield chunk;
      }
      this.#copy = chunks && Buffer.concat(chunks);
    } catch (cause) {
      this.failure = { cause };
      throw cause;
    }
    if (wrapper !== undefined) yield wrapper.tail;
  }
}
