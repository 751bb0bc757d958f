/**
 * The WebSocket protocol: the calls of the operation table over one connection. A WebSocket message
 * is a JSON array of packets; `docs/reference/websocket.md` describes them.
 */
import { parseJson } from "../json-text.ts";

export const webSocketPath = "/v1/wire";

export const webSocketProtocol = "lockd.1";

/** A client sends this header to ask for WebSocket support; a server that has it echoes it. */
export const webSocketHeader = "x-lockd-wire";

/** Longer bodies use HTTP, where they delay no other call. */
export const packetBodyBytesMax = 64 * 1024;

/** Limit of a message from a client. */
export const messageBytesMax = 1024 * 1024;

/** Limit of a client's packet in characters; two fit into a message, even at 4 bytes each. */
export const packetLengthMax = 128 * 1024;

/** The close code of a graceful close: calls without a response were never started. */
export const gracefulCloseCode = 4000;

/** The optional last element of a call's packet. */
export interface MessageContext {
  readonly correlation_id?: string;
  readonly traceparent?: string;
  readonly tracestate?: string;
  readonly baggage?: string;
  /** Items of a stream that may be sent before the client asks for more. */
  readonly window?: number;
  /** See `exact-seconds.ts`. */
  readonly exact_seconds?: string;
  /** The request's fields with `inContext`. */
  readonly optional?: Readonly<Record<string, unknown>>;
}

export const windowDefault = 64;

/** A packet from the server about the connection itself; its id is 0. */
export interface Notice {
  /** In the first packet: how many calls may be open at once. */
  readonly calls_max?: number;
  /** In the first packet: the server's version. */
  readonly version?: string;
  /** The server is shutting down. */
  readonly draining?: true;
  /** The server starts no more calls on this connection, and closes it after the open ones. */
  readonly closing?: true;
}

export type Packet = readonly [id: number, ...rest: unknown[]];

/** Fields whose values lockd only passes through. */
export const passThroughFields = ["attributes", "last_error", "result", "progress"];

/** The packets of a WebSocket message; undefined if it is malformed. */
export function packetsIn(text: string): readonly Packet[] | undefined {
  try {
    const packets = parseJson(text, passThroughFields);
    return Array.isArray(packets) && packets.every(isPacket) ? packets : undefined;
  } catch {
    return undefined;
  }
}

function isPacket(value: unknown): value is Packet {
  return Array.isArray(value) && Number.isSafeInteger(value[0]) && value[0] >= 0;
}

/** Batches the packets of one tick into one WebSocket message, and so into one write. */
export class Outbox {
  readonly #send: (message: string) => void;
  #packets = "";

  constructor(send: (message: string) => void) {
    this.#send = send;
  }

  /** `packet` is JSON text. */
  add(packet: string): void {
    if (this.#packets === "") {
      this.#packets = packet;
      process.nextTick(this.flush);
    } else this.#packets += `,${packet}`;
    if (this.#packets.length >= packetLengthMax) this.flush();
  }

  readonly flush = (): void => {
    if (this.#packets === "") return;
    const message = `[${this.#packets}]`;
    this.#packets = "";
    this.#send(message);
  };
}
