/** One request to one endpoint, and the seam to the HTTP libraries that carry it. */
import { LockdProtocolError, LockdTransportError } from "../../../api/errors.ts";
import type { BodyOut } from "../../../api/lockd.ts";
import { type CallLimits, type Interruptible, LimitWatch } from "./call-limits.ts";
import { type AnswerHeaders, headerText } from "./read-response.ts";
import { AnswerStream } from "./response-stream.ts";

export interface OutgoingRequest {
  readonly method: "GET" | "POST" | "DELETE";
  readonly path: string;
  /** A flat list of names and values. */
  readonly headers: string[];
  readonly body: Uint8Array | AsyncIterable<Uint8Array> | null;
}

/** Pauses, resumes or aborts a running request. */
export interface AnswerController {
  pause(): void;
  resume(): void;
  /** Cuts the connection; the handler gets `reason` as its error. */
  abort(reason: Error): void;
}

/** Callbacks in order: request start, response start, data, then exactly one of end and error. */
export interface AnswerHandler {
  /** The connection is established and the first byte is about to be sent. */
  onRequestStart(controller: AnswerController): void;
  onResponseStart(controller: AnswerController, status: number, headers: AnswerHeaders): void;
  onResponseData(controller: AnswerController, chunk: Uint8Array): void;
  /** `trailers` are headers that came after the bytes. */
  onResponseEnd(controller: AnswerController, trailers: AnswerHeaders): void;
  onResponseError(controller: AnswerController, cause: Error): void;
}

/** Connections to one endpoint; a waiting request keeps one busy, and there is no cap. */
export interface RequestDispatcher {
  /** Never throws for network failures; they go to `onResponseError`. */
  dispatch(request: OutgoingRequest, handler: AnswerHandler): unknown;
  /** Resolves when the running requests are over and every connection is closed. */
  close(): Promise<void>;
  destroy(): Promise<void>;
}

export interface ExchangeLimits extends CallLimits {
  /** Longer responses are streamed with `mayStream`, and are a protocol error otherwise. */
  readonly collectBytesMax: number;
  /** `always`: stream short responses too, because even a truncated one is useful. */
  readonly mayStream: boolean | "always";
}

/** A complete answer, or the head of a streamed one. */
export interface HttpAnswer {
  readonly endpoint: string;
  readonly status: number;
  readonly headers: AnswerHeaders;
  readonly body: BodyOut;
  /** Over the wire, in place of the body: the JSON of the result, or a `FrameStream`. */
  readonly frame?: unknown;
}

export type Answer = Omit<HttpAnswer, "endpoint">;

export interface ExchangeFault {
  readonly kind: "fault";
  /** False when certainly no byte of the request was sent. */
  readonly sent: boolean;
  readonly reason: "connection" | "truncated" | "time";
  readonly cause: unknown;
}

/** Resolves with the answer or a fault; rejects with the signal's reason or a protocol error. */
export function exchange(
  dispatcher: RequestDispatcher,
  request: OutgoingRequest,
  limits: ExchangeLimits,
): Promise<Answer | ExchangeFault> {
  if (limits.signal?.aborted === true) return Promise.reject(limits.signal.reason);
  const running = new RunningExchange(limits);
  dispatcher.dispatch(request, running);
  return running.outcome.promise;
}

/** Where the answer goes: nowhere yet, into memory, or into a stream that was handed out. */
type Mode =
  | { readonly kind: "waiting" }
  | { readonly kind: "collecting"; readonly status: number; readonly headers: AnswerHeaders }
  | { readonly kind: "streaming"; readonly stream: AnswerStream }
  | { readonly kind: "over" };

class RunningExchange implements AnswerHandler, Interruptible {
  readonly outcome = Promise.withResolvers<Answer | ExchangeFault>();
  readonly #limits: ExchangeLimits;
  readonly #chunks: Uint8Array[] = [];
  #bytes = 0;
  #mode: Mode = { kind: "waiting" };
  #controller: AnswerController | undefined;
  #started = false;
  readonly #watch: LimitWatch;

  constructor(limits: ExchangeLimits) {
    this.#limits = limits;
    this.#watch = new LimitWatch(limits, this);
  }

  onRequestStart(controller: AnswerController): void {
    this.#controller = controller;
    // Aborted while connecting: stop before the first byte is sent.
    if (this.#mode.kind === "over") controller.abort(new Error("the request was given up"));
    else this.#started = true;
  }

  onResponseStart(controller: AnswerController, status: number, headers: AnswerHeaders): void {
    if (status < 200 || this.#mode.kind !== "waiting") return;
    const length = Number(headerText(headers, "content-length") ?? Number.NaN);
    const { collectBytesMax, mayStream } = this.#limits;
    const short = (length <= collectBytesMax && mayStream !== "always") || status === 204;
    if (short || mayStream === false || status !== 200) {
      this.#mode = { kind: "collecting", status, headers };
      return;
    }
    const stream = new AnswerStream(controller, () => this.#watch.release());
    this.#mode = { kind: "streaming", stream };
    this.#watch.streaming();
    this.outcome.resolve({ status, headers, body: stream });
  }

  onResponseData(_controller: AnswerController, chunk: Uint8Array): void {
    if (this.#mode.kind === "streaming") this.#mode.stream.push(chunk);
    if (this.#mode.kind !== "collecting") return;
    const { collectBytesMax } = this.#limits;
    this.#bytes += chunk.byteLength;
    this.#chunks.push(chunk);
    if (this.#bytes <= collectBytesMax) return;
    const message = `the answer is longer than ${collectBytesMax} bytes`;
    this.giveUp(new LockdProtocolError("protocol", message));
  }

  onResponseEnd(_controller: AnswerController, trailers: AnswerHeaders): void {
    const mode = this.#mode;
    if (mode.kind === "streaming") mode.stream.complete(trailers);
    if (mode.kind !== "collecting") return;
    this.#mode = { kind: "over" };
    this.#watch.release();
    const [only] = this.#chunks;
    const isOne = this.#chunks.length === 1 && only !== undefined;
    const body = isOne ? only : Buffer.concat(this.#chunks);
    this.outcome.resolve({ status: mode.status, headers: mode.headers, body });
  }

  onResponseError(_controller: AnswerController, cause: unknown): void {
    const mode = this.#mode;
    if (mode.kind === "over") return;
    this.#mode = { kind: "over" };
    this.#watch.release();
    if (mode.kind === "streaming") {
      const message = "the answer broke off before its end";
      mode.stream.fail(new LockdTransportError("truncated", message, { cause }));
      return;
    }
    const reason = mode.kind === "collecting" ? "truncated" : "connection";
    this.outcome.resolve({ kind: "fault", sent: this.#started, reason, cause });
  }

  cut(reason: ExchangeFault["reason"], cause: Error): void {
    if (this.#mode.kind === "streaming") {
      this.giveUp(new LockdTransportError("truncated", cause.message));
      return;
    }
    if (this.#mode.kind === "over") return;
    this.outcome.resolve({ kind: "fault", sent: this.#started, reason, cause });
    this.giveUp(cause);
  }

  /** Ends this exchange from our side: the reader gets `reason`, the connection is cut. */
  giveUp(reason: unknown): void {
    const mode = this.#mode;
    if (mode.kind === "over") return;
    this.#mode = { kind: "over" };
    this.#watch.release();
    if (mode.kind === "streaming") mode.stream.fail(reason);
    else this.outcome.reject(reason);
    this.#controller?.abort(reason instanceof Error ? reason : new Error("the call was aborted"));
  }
}
