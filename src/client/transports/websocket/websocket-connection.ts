/** One WebSocket to a server, and the calls that are open on it. */
import type { Socket } from "node:net";
import { type ClientOptions, WebSocket } from "ws";
import { isJsonObject } from "../../../api/json-text.ts";
import {
  closedInOrder,
  messagesIn,
  type Notice,
  Outbox,
  type WebSocketMessage,
  webSocketProtocol,
} from "../../../api/websocket/protocol.ts";
import { BusyMap } from "../../../platform/bytes/busy-map.ts";
import type { ClientClock } from "../../../platform/client-ports.ts";
import type { CallLimits } from "../http/call-limits.ts";
import {
  FrameExchange,
  type FrameLine,
  type FrameOutcome,
  type OutgoingFrame,
} from "./frame-exchange.ts";

/** How often a connection is checked for silence. Proxies cut an idle one after a minute. */
const pingMs = 10_000;

/** Checks in a row that find silence: with open calls the server is gone, without them unneeded. */
const silentChecksMax = { busy: 3, idle: 5 };

/**
 * Answers that are handed out in one turn of the event loop. The calls that follow from them leave
 * before the next ones are looked at, so client and server work at the same time, not in turns.
 */
const framesPerTurn = 32;

/** With more bytes than this still to be sent, an urgent call is quicker over HTTP. */
const backlogBytesMax = 256 * 1024;

/** Above the longest JSON answer. */
const answerBytesMax = 64 * 1024 * 1024;

/** `unneeded`: by our wish; `retired`: by the server's; `lost`: refused, cut or silent. */
export type Ending = "unneeded" | "retired" | "lost";

export interface ConnectionParts {
  readonly socket: Socket;
  /** The `Host` header and the path of the upgrade. */
  readonly host: string;
  readonly path: string;
  readonly clock: ClientClock;
}

export class WebSocketConnection implements FrameLine {
  isDraining = false;
  /** Resolves when the server has greeted, or with the reason why the connection ended before. */
  readonly greeted: Promise<Error | undefined>;
  readonly ended: Promise<Ending>;
  readonly #parts: ConnectionParts;
  readonly #webSocket: WebSocket;
  readonly #outbox = new Outbox((message) => this.#webSocket.send(message));
  /** Until their last frame, which a cancelled call gets too. */
  readonly #open = new BusyMap<number, FrameExchange>();
  readonly #cancelled = new Set<number>();
  readonly #greeting = Promise.withResolvers<Error | undefined>();
  readonly #end = Promise.withResolvers<Ending>();
  #arrived: WebSocketMessage[] = [];
  #lastId = 0;
  /** The last call that was sent before the server was last heard. */
  #heardAfterId = 0;
  #callsMax = 0;
  #closing: Ending | undefined;
  /** A call was given up, and nothing has come since it was sent: the line may be dead. */
  #isDoubted = false;
  #silentChecks = 0;
  #check: { cancel(): void };
  #cause: Error | undefined;

  constructor(parts: ConnectionParts) {
    const { socket, host, path, clock } = parts;
    this.#parts = parts;
    this.greeted = this.#greeting.promise;
    this.ended = this.#end.promise;
    // The socket is ours, and encrypted where it has to be, so the address only names the path.
    this.#webSocket = new WebSocket(`ws://lockd${path}`, webSocketProtocol, {
      createConnection: () => socket,
      headers: { host },
      perMessageDeflate: false,
      maxPayload: answerBytesMax,
    } as ClientOptions)
      .on("message", (data: Buffer) => this.#read(data.toString()))
      .on("pong", () => this.#heard())
      .on("error", (error) => {
        this.#cause ??= error;
      })
      // After a failure, answers may have been skipped on the way to the close code.
      .on("close", (code) => this.#closed(code === closedInOrder && this.#cause === undefined));
    this.#check = clock.schedule(pingMs, () => this.#checkSilence());
  }

  /** False where HTTP is the better way for the next call. */
  get takesCalls(): boolean {
    if (this.#webSocket.readyState !== WebSocket.OPEN) return false;
    return this.#open.size < this.#callsMax && !this.#closing && !this.#isDoubted;
  }

  /** Resolves as `exchange` does. Only while it `takesCalls`. */
  call(frame: OutgoingFrame, limits: CallLimits): Promise<FrameOutcome> {
    if (limits.signal?.aborted === true) return Promise.reject(limits.signal.reason);
    if (frame.isUrgent && this.#webSocket.bufferedAmount > backlogBytesMax) {
      return Promise.resolve(undefined);
    }
    if (this.#open.size === 0) this.#silentChecks = 0;
    this.#lastId += 1;
    const exchange = new FrameExchange(this.#lastId, frame, limits, this);
    this.#open.set(exchange.id, exchange);
    this.#outbox.add(`[${exchange.id},${frame.text}]`);
    this.#parts.socket.ref();
    return exchange.outcome.promise;
  }

  cancel({ id }: FrameExchange): void {
    if (this.#open.get(id) === undefined || this.#cancelled.has(id)) return;
    this.#cancelled.add(id);
    this.#isDoubted ||= id > this.#heardAfterId;
    this.#outbox.add(`[${id}]`);
    this.#settle();
  }

  widen({ id }: FrameExchange, count: number): void {
    this.#outbox.add(`[${id},${count}]`);
  }

  /** Takes no more calls, and ends once nobody waits for an answer. */
  close(): void {
    this.#closing ??= "unneeded";
    this.#settle();
  }

  destroy(cause: Error): void {
    this.#cause ??= cause;
    this.#webSocket.terminate();
  }

  #read(text: string): void {
    this.#heard();
    const frames = messagesIn(text);
    if (frames === undefined)
      this.destroy(new Error("the server sent something other than frames"));
    const isWorking = this.#arrived.length > 0;
    this.#arrived = this.#arrived.concat(frames ?? []);
    if (!isWorking) this.#handOut(framesPerTurn);
  }

  #handOut(count: number): void {
    const frames = this.#arrived.splice(0, count);
    if (this.#arrived.length > 0) setImmediate(() => this.#handOut(framesPerTurn));
    for (const frame of frames) {
      const [id, notice] = frame;
      if (id === 0 && isJsonObject(notice)) this.#note(notice);
      else if (this.#open.get(id)?.take(frame) === true) {
        this.#open.delete(id);
        this.#cancelled.delete(id);
      }
    }
    this.#settle();
  }

  #note({ calls_max, draining, closing }: Notice): void {
    this.#callsMax = calls_max ?? this.#callsMax;
    this.isDraining ||= draining === true;
    if (closing === true) this.#closing = "retired";
    this.#greeting.resolve(undefined);
  }

  #heard(): void {
    this.#heardAfterId = this.#lastId;
    this.#isDoubted = false;
    this.#silentChecks = 0;
  }

  /** A connection on which nobody waits does not keep the process alive. */
  #settle(): void {
    if (this.#open.size > this.#cancelled.size) return;
    if (this.#closing === undefined) this.#parts.socket.unref();
    else {
      // The server ends what is still open when it sees the connection go.
      this.#parts.socket.ref();
      this.#webSocket.terminate();
    }
  }

  #checkSilence(): void {
    this.#silentChecks += 1;
    this.#check = this.#parts.clock.schedule(pingMs, () => this.#checkSilence());
    if (this.#open.size === 0 && this.#callsMax > 0) {
      if (this.#silentChecks >= silentChecksMax.idle) this.close();
    } else if (this.#silentChecks > silentChecksMax.busy) {
      this.destroy(new Error("the server has stopped answering"));
    } else if (this.#webSocket.readyState === WebSocket.OPEN) this.#webSocket.ping();
  }

  #closed(isInOrder: boolean): void {
    this.#handOut(Infinity);
    this.#check.cancel();
    this.#parts.socket.destroy();
    const cause = this.#cause ?? new Error("the connection was closed");
    this.#end.resolve(this.#closing ?? "lost");
    for (const exchange of [...this.#open.values()]) {
      this.#open.delete(exchange.id);
      exchange.lose(cause, !isInOrder);
    }
    this.#greeting.resolve(cause);
  }
}
