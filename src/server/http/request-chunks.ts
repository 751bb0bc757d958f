import { freeBytes } from "../../platform/bytes/buffers.ts";
import { ClientGone } from "./exchange.ts";
import type { HttpRequest } from "./messages.ts";

/** Read-ahead limit of a streamed body; the request is paused beyond it. */
const bodyAheadBytesMax = 128 * 1024;

/**
 * Streams a request body of any length, with backpressure. Fails if the client disconnects, so that
 * a truncated body never passes for a complete one.
 *
 * A chunk is valid until the next one is requested; then its memory is freed. Stopping early leaves
 * the connection open, because the response still has to be sent on it.
 *
 * Uses `data` events, because `read` would concatenate buffered chunks into new buffers and leave
 * the old ones to the garbage collector.
 */
export class RequestChunks implements AsyncIterableIterator<Uint8Array> {
  readonly #request: HttpRequest;
  #ahead: Buffer[] = [];
  #aheadBytes = 0;
  /** The chunk that was last returned to the reader. */
  #taken: Buffer | undefined;
  #state: "unread" | "reading" | "ended" | "left" = "unread";
  #failure: Error | undefined;
  #wake: (() => void) | undefined;

  constructor(request: HttpRequest) {
    this.#request = request;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  /** @throws ClientGone, or what the request was destroyed with */
  async next(): Promise<IteratorResult<Uint8Array, undefined>> {
    if (this.#taken !== undefined) freeBytes(this.#taken);
    this.#taken = undefined;
    if (this.#state === "unread") this.#begin();
    while (this.#ahead.length === 0 && this.#state === "reading") await this.#waitForData();
    if (this.#failure !== undefined) throw this.#failure;
    this.#taken = this.#ahead.shift();
    if (this.#taken === undefined) return { done: true, value: undefined };
    this.#aheadBytes -= this.#taken.length;
    return { done: false, value: this.#taken };
  }

  /** Stops reading; the last chunk stays valid. */
  async return(): Promise<IteratorResult<Uint8Array, undefined>> {
    this.#taken = undefined;
    this.#ahead = [];
    this.#stop("left");
    return { done: true, value: undefined };
  }

  #begin(): void {
    const request = this.#request;
    this.#state = "reading";
    // If the request was rejected and partly drained, the rest must not pass for the whole body.
    if (request.destroyed || request.readableFlowing !== null) this.#close();
    else {
      request.on("end", this.#end);
      request.on("error", this.#fail);
      request.on("close", this.#close);
      request.on("data", this.#take);
    }
  }

  #waitForData(): Promise<void> {
    this.#request.resume();
    return new Promise((resolve) => {
      this.#wake = resolve;
    });
  }

  readonly #take = (chunk: Buffer): void => {
    this.#ahead.push(chunk);
    this.#aheadBytes += chunk.length;
    if (this.#aheadBytes >= bodyAheadBytesMax) this.#request.pause();
    this.#wakeReader();
  };

  readonly #end = (): void => this.#stop("ended");

  readonly #fail = (error: Error): void => {
    if (this.#state !== "reading") return;
    this.#failure = error;
    this.#stop("ended");
  };

  readonly #close = (): void => {
    this.#failure ??= this.#request.errored ?? new ClientGone();
    this.#stop("ended");
  };

  #stop(state: "ended" | "left"): void {
    this.#state = state;
    const request = this.#request;
    request.off("data", this.#take);
    request.off("end", this.#end);
    request.off("close", this.#close);
    // The "error" listener stays: an error that is already pending would be unhandled without it.
    this.#wakeReader();
  }

  #wakeReader(): void {
    this.#wake?.();
    this.#wake = undefined;
  }
}

/**
 * Drains the rest of an unwanted body, so that the connection's next request can be read. An
 * earlier reader that has not stopped receives these chunks too.
 */
export function discardBody(request: HttpRequest): void {
  if (!request.complete) {
    request.on("data", (chunk: Buffer) => {
      if (request.listenerCount("data") === 1) freeBytes(chunk);
    });
  }
  request.resume();
}
