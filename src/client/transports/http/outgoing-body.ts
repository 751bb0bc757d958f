import { isReplayable } from "../../../api/bodies.ts";
import type { BodyIn } from "../../../api/lockd.ts";

/** A stream of at most this size is kept, in case its server turns out not to take it. */
const keptBytesMax = 256 * 1024;

/** The bytes that HTTP sends around a body, and the type of the whole. */
export interface Envelope {
  readonly contentType: string;
  readonly head: Uint8Array;
  readonly tail: Uint8Array;
}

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
  /** All of a short stream that was read to its end. */
  #kept: Uint8Array | undefined;

  constructor(source: BodyIn) {
    this.#source = source;
    this.replayable = isReplayable(source);
    if (isReplayable(source)) this.size = "size" in source ? source.size : source.byteLength;
  }

  /** True when it can be sent once more. */
  get sendable(): boolean {
    return this.replayable || !this.#touched || this.#kept !== undefined;
  }

  /** Its bytes, if they are in memory. */
  get whole(): Uint8Array | undefined {
    return this.#source instanceof Uint8Array ? this.#source : this.#kept;
  }

  open(around?: Envelope): Uint8Array | AsyncIterable<Uint8Array> {
    const source = this.#kept ?? this.#source;
    if (!(source instanceof Uint8Array)) return this.#watch(source, around);
    return around === undefined ? source : Buffer.concat([around.head, source, around.tail]);
  }

  async *#watch(source: AsyncIterable<Uint8Array>, around?: Envelope): AsyncGenerator<Uint8Array> {
    this.#touched = true;
    if (around !== undefined) yield around.head;
    try {
      let chunks: Uint8Array[] | undefined = this.replayable ? undefined : [];
      let size = 0;
      for await (const chunk of source) {
        size += chunk.byteLength;
        if (size > keptBytesMax) chunks = undefined;
        // The source may reuse its buffer.
        chunks?.push(Buffer.from(chunk));
        yield chunk;
      }
      this.#kept = chunks && Buffer.concat(chunks);
    } catch (cause) {
      this.failure = { cause };
      throw cause;
    }
    if (around !== undefined) yield around.tail;
  }
}
