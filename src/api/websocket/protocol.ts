/**
 * The second wire: the calls of the operation table over one WebSocket. A message is a JSON array
 * of frames; `docs/reference/websocket.md` describes them.
 */
import { parseJson } from "../json-text.ts";

export const webSocketPath = "/v1/wire";

export const webSocketProtocol = "lockd.1";

/** A client sends this header to ask for the wire, and a server that has it says so in the same. */
export const webSocketHeader = "x-lockd-wire";

/** Longer bodies go by HTTP, where they hold up no other call. */
export const frameBodyBytesMax = 64 * 1024;

/** Limit of a message from a client. */
export const messageBytesMax = 1024 * 1024;

/** Characters of a client's frame; two of them fit a message, whichever characters they are. */
export const frameLengthMax = 128 * 1024;

/** The close code by which a server says that it has not begun the calls that it did not answer. */
export const closedInOrder = 4000;

/** What a call has besides its arguments. */
export interface MessageContext {
  readonly correlation_id?: string;
  readonly traceparent?: string;
  readonly tracestate?: string;
  readonly baggage?: string;
  /** Items of a stream that may be sent before the client asks for more. */
  readonly window?: number;
  /** See `exact-seconds.ts`. */
  readonly exact_seconds?: string;
}

export const windowDefault = 64;

/** What a server says of the connection itself, under the id 0. */
export interface Notice {
  /** In the first frame: how many calls may be open at once. */
  readonly calls_max?: number;
  /** The server is shutting down. */
  readonly draining?: true;
  /** It begins no more calls here, and closes once the open ones are over. */
  readonly closing?: true;
}

export type WebSocketMessage = readonly [id: number, ...rest: unknown[]];

/** Members whose values lockd only passes on. */
export const callersMembers = ["attributes", "last_error"];

/** The frames of a message; undefined if it is anything else. */
export function messagesIn(text: string): readonly WebSocketMessage[] | undefined {
  try {
    const frames = parseJson(text, callersMembers);
    return Array.isArray(frames) && frames.every(isFrame) ? frames : undefined;
  } catch {
    return undefined;
  }
}

function isFrame(value: unknown): value is WebSocketMessage {
  return Array.isArray(value) && Number.isSafeInteger(value[0]) && value[0] >= 0;
}

/** Gathers the frames that are made together into one message, and so into one write. */
export class Outbox {
  readonly #send: (message: string) => void;
  #frames = "";

  constructor(send: (message: string) => void) {
    this.#send = send;
  }

  /** `frame` is JSON text. */
  add(frame: string): void {
    if (this.#frames === "") {
      this.#frames = frame;
      process.nextTick(this.flush);
    } else this.#frames += `,${frame}`;
    if (this.#frames.length >= frameLengthMax) this.flush();
  }

  readonly flush = (): void => {
    if (this.#frames === "") return;
    const message = `[${this.#frames}]`;
    this.#frames = "";
    this.#send(message);
  };
}
