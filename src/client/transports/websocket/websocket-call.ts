/** One attempt of a call over the WebSocket, from its request to the server's last packet. */

import { LockdTransportError } from "../../../api/errors.ts";
import { isJsonObject } from "../../../api/json-text.ts";
import type { Packet } from "../../../api/websocket/protocol.ts";
import {
  type AttemptLimits,
  LimitWatch,
  type RawResponse,
  type TransportFault,
} from "../attempt.ts";
import type { Interruptible } from "../silence-watch.ts";
import { PacketStream } from "./packet-stream.ts";

/** Undefined: nothing was done, and the call is to be made over HTTP. */
export type WebSocketOutcome = RawResponse | TransportFault | undefined;

/** The connection, as one of its calls sees it. */
export interface CallChannel {
  readonly isDraining: boolean;
  /** When the last call ended, if that was sent before `call`; otherwise -Infinity. */
  advancedMs(call: WebSocketCall): number;
  cancel(call: WebSocketCall): void;
  /** Tells the server that there is room for `count` more items. */
  grantCredit(call: WebSocketCall, count: number): void;
}

/** A call's packet, except for its id. */
export interface OutgoingPacket {
  /** The JSON text of name, arguments and context, joined by commas. */
  readonly text: string;
  readonly changes: boolean;
  /** The call renews or ends a lease, and so must not wait behind the bodies of other calls. */
  readonly isUrgent: boolean;
  /** For a stream: how many items may come ahead of their reader. */
  readonly window: number | undefined;
  /** Gets the result, or the items, that arrive after the caller has given the call up. */
  readonly unwanted: ((json: Record<string, unknown>) => void) | undefined;
}

const noBody = new Uint8Array(0);
const noHeaders = {};
const whileDraining = { "shutdown-imminent": "true" };

export class WebSocketCall implements Interruptible {
  readonly id: number;
  readonly outcome = Promise.withResolvers<WebSocketOutcome>();
  readonly #channel: CallChannel;
  readonly #changes: boolean;
  readonly #window: number | undefined;
  readonly #watch: LimitWatch;
  readonly #unwanted: OutgoingPacket["unwanted"];
  #stream: PacketStream | undefined;
  #isGivenUp = false;

  constructor(id: number, packet: OutgoingPacket, limits: AttemptLimits, channel: CallChannel) {
    this.id = id;
    this.#channel = channel;
    this.#changes = packet.changes;
    this.#window = packet.window;
    this.#unwanted = packet.unwanted;
    this.#watch = new LimitWatch(limits, this);
  }

  /** Takes a packet from the server; true if it is the call's last. */
  take([, value, error]: Packet): boolean {
    const window = this.#window;
    const isLast = window === undefined || value === undefined || error !== undefined;
    if (this.#isGivenUp && this.#stream === undefined) {
      if (isJsonObject(value)) this.#unwanted?.(value);
      return isLast;
    }
    if (isLast) {
      this.#watch.release();
      if (this.#stream !== undefined) this.#stream.end(error && truncatedError(error));
      else if (isJsonObject(error)) this.outcome.resolve(this.#errorResponse(error));
      else this.outcome.resolve(this.#response(value ?? null));
      return true;
    }
    if (this.#stream === undefined) {
      this.#stream = new PacketStream(window, {
        grantCredit: (count) => this.#channel.grantCredit(this, count),
        cancel: () => this.#channel.cancel(this),
      });
      this.#watch.streaming();
      this.outcome.resolve(this.#response(this.#stream));
    }
    if (isJsonObject(value)) this.#stream.push(value);
    return false;
  }

  /** The connection has ended; `begun` is false if the server says that it never began the call. */
  lose(cause: Error, begun: boolean): void {
    this.#watch.release();
    if (begun) this.#watch.lost();
    this.#stream?.end(truncatedError(cause));
    const fault = { kind: "fault", sent: true, reason: "connection", cause } as const;
    // A proxy may cut the WebSocket and let HTTP through, and repeating a read does no harm.
    this.outcome.resolve(begun && this.#changes ? fault : undefined);
  }

  advancedMs(): number {
    return this.#channel.advancedMs(this);
  }

  cut(reason: TransportFault["reason"], cause: Error): void {
    this.#watch.lost();
    this.outcome.resolve({ kind: "fault", sent: true, reason, cause });
    this.giveUp(new LockdTransportError("truncated", cause.message));
    this.#stream?.end();
  }

  giveUp(reason: unknown): void {
    this.#isGivenUp = true;
    this.#watch.release();
    this.outcome.reject(reason);
    this.#stream?.fail(reason);
    this.#channel.cancel(this);
  }

  #response(packet: unknown): RawResponse {
    const headers = this.#channel.isDraining ? whileDraining : noHeaders;
    return { status: 200, headers, body: noBody, packet };
  }

  /** Gives an error the form of an HTTP response, so that the same code parses all errors. */
  #errorResponse({
    status,
    correlation_id,
    qrf_state,
    ...body
  }: Record<string, unknown>): WebSocketOutcome {
    if (body.error === "use_http") return undefined;
    const text = (value: unknown) => (typeof value === "string" ? value : undefined);
    return {
      status: typeof status === "number" && status >= 400 ? status : 500,
      headers: {
        ...(this.#channel.isDraining && whileDraining),
        "x-correlation-id": text(correlation_id),
        "x-lockd-qrf-state": text(qrf_state),
      },
      body: Buffer.from(JSON.stringify(body)),
    };
  }
}

function truncatedError(cause: unknown): Error {
  return new LockdTransportError("truncated", "the response broke off before its end", { cause });
}
