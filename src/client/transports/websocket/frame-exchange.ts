/** One try of a call over the wire, from its frame to its last answer. */
import { LockdTransportError } from "../../../api/errors.ts";
import { isJsonObject } from "../../../api/json-text.ts";
import type { WebSocketMessage } from "../../../api/websocket/protocol.ts";
import { type CallLimits, type Interruptible, LimitWatch } from "../http/call-limits.ts";
import type { Answer, ExchangeFault } from "../http/exchange.ts";
import { FrameStream } from "./frame-stream.ts";

/** Undefined: nothing was done, and the call is to be made over HTTP. */
export type FrameOutcome = Answer | ExchangeFault | undefined;

/** The connection, as one of its calls sees it. */
export interface FrameLine {
  readonly isDraining: boolean;
  cancel(exchange: FrameExchange): void;
  /** Tells the server that there is room for `count` more items. */
  widen(exchange: FrameExchange, count: number): void;
}

/** A call as a frame, all but its id. */
export interface OutgoingFrame {
  /** The JSON text of name, arguments and context, joined by commas. */
  readonly text: string;
  readonly changes: boolean;
  /** It renews or ends a lease, and so must not wait behind the bodies of other calls. */
  readonly isUrgent: boolean;
  /** For a stream: how many items may come ahead of their reader. */
  readonly window: number | undefined;
  /** Gets the result, or the items, that arrive after the call was given up unanswered. */
  readonly unwanted: ((json: Record<string, unknown>) => void) | undefined;
}

const noBody = new Uint8Array(0);
const noHeaders = {};
const whileDraining = { "shutdown-imminent": "true" };

export class FrameExchange implements Interruptible {
  readonly id: number;
  readonly outcome = Promise.withResolvers<FrameOutcome>();
  readonly #line: FrameLine;
  readonly #changes: boolean;
  readonly #window: number | undefined;
  readonly #watch: LimitWatch;
  readonly #unwanted: OutgoingFrame["unwanted"];
  #stream: FrameStream | undefined;
  #isGivenUp = false;

  constructor(id: number, frame: OutgoingFrame, limits: CallLimits, line: FrameLine) {
    this.id = id;
    this.#line = line;
    this.#changes = frame.changes;
    this.#window = frame.window;
    this.#unwanted = frame.unwanted;
    this.#watch = new LimitWatch(limits, this);
  }

  /** Takes a frame from the server; true if it is the call's last. */
  take([, value, error]: WebSocketMessage): boolean {
    const window = this.#window;
    const isLast = window === undefined || value === undefined || error !== undefined;
    if (this.#isGivenUp && this.#stream === undefined) {
      if (isJsonObject(value)) this.#unwanted?.(value);
      return isLast;
    }
    if (isLast) {
      this.#watch.release();
      if (this.#stream !== undefined) this.#stream.end(error && brokenOff(error));
      else if (isJsonObject(error)) this.outcome.resolve(this.#refusal(error));
      else this.outcome.resolve(this.#answer(value ?? null));
      return true;
    }
    if (this.#stream === undefined) {
      this.#stream = new FrameStream(window, {
        widen: (count) => this.#line.widen(this, count),
        cancel: () => this.#line.cancel(this),
      });
      this.#watch.streaming();
      this.outcome.resolve(this.#answer(this.#stream));
    }
    if (isJsonObject(value)) this.#stream.push(value);
    return false;
  }

  /** The connection has ended; `begun` is false if the server says that it never began the call. */
  lose(cause: Error, begun: boolean): void {
    this.#watch.release();
    this.#stream?.end(brokenOff(cause));
    const fault = { kind: "fault", sent: true, reason: "connection", cause } as const;
    // A proxy may cut the wire and let HTTP through; reading again does no harm.
    this.outcome.resolve(begun && this.#changes ? fault : undefined);
  }

  cut(reason: ExchangeFault["reason"], cause: Error): void {
    this.outcome.resolve({ kind: "fault", sent: true, reason, cause });
    this.giveUp(new LockdTransportError("truncated", cause.message));
    this.#stream?.end();
  }

  giveUp(reason: unknown): void {
    this.#isGivenUp = true;
    this.#watch.release();
    this.outcome.reject(reason);
    this.#stream?.fail(reason);
    this.#line.cancel(this);
  }

  #answer(frame: unknown): Answer {
    const headers = this.#line.isDraining ? whileDraining : noHeaders;
    return { status: 200, headers, body: noBody, frame };
  }

  /** As HTTP would have said it, so that one piece of code reads all errors. */
  #refusal({ status, correlation_id, qrf_state, ...body }: Record<string, unknown>): FrameOutcome {
    if (body.error === "use_http") return undefined;
    const text = (value: unknown) => (typeof value === "string" ? value : undefined);
    return {
      status: typeof status === "number" && status >= 400 ? status : 500,
      headers: {
        ...(this.#line.isDraining && whileDraining),
        "x-correlation-id": text(correlation_id),
        "x-lockd-qrf-state": text(qrf_state),
      },
      body: Buffer.from(JSON.stringify(body)),
    };
  }
}

function brokenOff(cause: unknown): Error {
  return new LockdTransportError("truncated", "the answer broke off before its end", { cause });
}
