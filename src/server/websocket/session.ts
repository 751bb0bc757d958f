/** One client's WebSocket connection, and the calls that are open on it. */
import type { IncomingMessage } from "node:http";
import type { Socket } from "node:net";
import { type ServerOptions, type WebSocket, WebSocketServer } from "ws";
import { failure } from "../../api/errors.ts";
import { isJsonObject } from "../../api/json-text.ts";
import { orUndefined } from "../../api/or-undefined.ts";
import {
  gracefulCloseCode,
  messageBytesMax,
  type Notice,
  Outbox,
  type Packet,
  packetsIn,
  webSocketProtocol,
} from "../../api/websocket/protocol.ts";
import { BusyMap } from "../../platform/bytes/busy-map.ts";
import { readText } from "../../platform/bytes/text-encoding.ts";
import { checkOutline } from "../json-outline.ts";
import { idleConnectionMs, lingerMs } from "../limits.ts";
import type { Router } from "../router.ts";
import { type CallSession, WebSocketCall } from "./call.ts";
import { silenceCheckMs, silenceCheckOf } from "./client-silence.ts";
import { webSocketRoutes } from "./routes.ts";

/** With this many bytes unsent, calls and streams pause until the client has read them. */
const unsentBytesMax = 4 * 1024 * 1024;

/** Limit of values and field names in a message; the library's longest has about 75,000. */
export const messageValuesMax = 100_000;

/** Limit of calls in a message, unless more may be open: each one beyond gets a refusal. */
export const messageCallsMax = 4_096;

/** With this many bytes received in one turn of the event loop, other connections go first. */
const turnBytesMax = 64 * 1024;

/** WebSocket's close code for a message that breaks the rules. */
const protocolError = 1002;

interface SessionDependencies {
  readonly webSocket: WebSocket;
  /** The upgrade request; its connection and headers identify the caller. */
  readonly request: IncomingMessage;
  readonly router: Router;
  readonly callsMax: number;
}

class WebSocketSession implements CallSession {
  isRetired = false;
  isCongested = false;
  readonly #deps: SessionDependencies;
  readonly #calls = new BusyMap<number, WebSocketCall>();
  readonly #outbox = new Outbox((message) => this.#write(message));
  /** The messages that arrived in this turn of the event loop. */
  #unread: Buffer[] = [];
  #unreadBytes = 0;
  #isOver = false;
  #hasAnnouncedDrain = false;

  constructor(deps: SessionDependencies) {
    this.#deps = deps;
    const { webSocket, request, callsMax } = deps;
    webSocket.on("message", (data: Buffer) => this.#receive(data));
    // Each ping gets a pong, which adds to the unsent bytes.
    webSocket.on("ping", () => this.#applyBackpressure());
    const gone = (): void => {
      this.#readAll();
      this.#abandon();
    };
    webSocket.on("error", gone).on("close", gone);
    request.socket.setTimeout(idleConnectionMs).on("timeout", () => {
      if (this.#calls.size === 0) this.retire();
    });
    const waits = () => [...this.#calls.values()].filter((call) => call.waitsInLine);
    // A silent client has been pinged, so this comes before the next check when it runs again.
    webSocket.on("pong", () => {
      for (const call of waits()) call.resume();
    });
    const checkSilence = silenceCheckOf({
      bytesRead: () => request.socket.bytesRead,
      waits,
      ping: () => webSocket.ping(),
    });
    const checks = setInterval(checkSilence, silenceCheckMs).unref();
    webSocket.once("close", () => clearInterval(checks));
    this.#notify({ calls_max: callsMax, version: deps.router.version });
  }

  send(packet: string): void {
    if (this.#deps.router.announcesDrain && !this.#hasAnnouncedDrain) {
      this.#hasAnnouncedDrain = true;
      this.#notify({ draining: true });
    }
    this.#outbox.add(packet);
  }

  /** Begins no more calls, and closes once the open ones are over. */
  retire(): void {
    if (this.isRetired) return;
    this.isRetired = true;
    this.#notify({ closing: true });
    this.#wakeStreams();
    this.#closeIfDone();
  }

  #notify(notice: Notice): void {
    this.#outbox.add(JSON.stringify([0, notice]));
  }

  #receive(message: Buffer): void {
    if (this.#unread.push(message) === 1) void this.#deps.router.endOfTurn().then(this.#readAll);
    this.#unreadBytes += message.length;
    if (this.#unreadBytes >= turnBytesMax) this.#deps.webSocket.pause();
  }

  readonly #readAll = (): void => {
    for (const message of this.#unread.splice(0)) if (!this.#isOver) this.#read(message);
    if (this.#unreadBytes >= turnBytesMax && !this.isCongested) this.#deps.webSocket.resume();
    this.#unreadBytes = 0;
  };

  /** Undefined for a message that is not an array of packets, or exceeds a limit. */
  #packetsOf(message: Buffer): readonly Packet[] | undefined {
    const packets = orUndefined(() => {
      checkOutline(message, { code: "invalid_body", valuesMax: messageValuesMax });
      return packetsIn(readText(message, "the message"));
    });
    const calls = packets?.filter(([, action]) => typeof action === "string").length ?? 0;
    return calls <= Math.max(messageCallsMax, this.#deps.callsMax) ? packets : undefined;
  }

  #read(message: Buffer): void {
    const packets = this.#packetsOf(message);
    const isValid = packets?.every((packet) => this.#isOver || this.#dispatch(packet));
    if (isValid) return;
    this.#outbox.flush();
    this.#abandon();
    this.#deps.webSocket.close(
      protocolError,
      "a message is an array of packets (docs/reference/websocket.md) within the limits " +
        "(docs/reference/limits.md)",
    );
  }

  /** False for a malformed packet. */
  #dispatch([id, action, args, context = {}]: Packet): boolean {
    const open = this.#calls.get(id);
    if (action === undefined) open?.cancel();
    else if (Number.isSafeInteger(action)) open?.addWindow(action as number);
    else {
      const isCall = id > 0 && typeof action === "string" && isJsonObject(context);
      if (!isCall || open !== undefined) return false;
      const { router, request } = this.#deps;
      const call = new WebSocketCall({ id, context, request, router, session: this });
      this.#begin(call, action, args);
    }
    return true;
  }

  #begin(call: WebSocketCall, name: string, args: unknown): void {
    const route = webSocketRoutes.get(name);
    const { callsMax } = this.#deps;
    if (route === undefined) {
      call.fail(failure("use_http", `no WebSocket call is named "${name.slice(0, 60)}"`));
    } else if (this.isRetired) call.fail(failure("use_http", "this connection is closing"));
    else if (this.#calls.size >= callsMax) {
      call.fail(failure("use_http", `${callsMax} calls are open on this connection`));
    } else {
      this.#calls.set(call.id, call);
      void call.run(route, args);
    }
  }

  end(id: number, packet: string): void {
    this.send(packet);
    this.#calls.delete(id);
    if (this.isRetired) this.#closeIfDone();
  }

  #closeIfDone(): void {
    if (this.#calls.size > 0 || this.#isOver) return;
    this.#outbox.flush();
    this.#isOver = true;
    this.#deps.webSocket.close(gracefulCloseCode);
  }

  #abandon(): void {
    this.#isOver = true;
    for (const call of this.#calls.values()) call.cancel();
  }

  #write(message: string): void {
    if (this.#isOver) return;
    this.#deps.webSocket.send(message);
    this.#applyBackpressure();
  }

  #applyBackpressure(): void {
    const { webSocket, request } = this.#deps;
    if (this.isCongested || webSocket.bufferedAmount < unsentBytesMax) return;
    this.isCongested = true;
    webSocket.pause();
    request.socket.once("drain", () => {
      this.isCongested = false;
      webSocket.resume();
      this.#wakeStreams();
    });
  }

  #wakeStreams(): void {
    for (const call of this.#calls.values()) call.addWindow(0);
  }
}

export class WebSocketEndpoint {
  readonly #router: Router;
  readonly #callsMax: number;
  readonly #sessions = new Set<WebSocketSession>();
  readonly #server = new WebSocketServer({
    noServer: true,
    clientTracking: false,
    perMessageDeflate: false,
    maxPayload: messageBytesMax,
    closeTimeout: lingerMs,
    handleProtocols: () => webSocketProtocol,
  } as ServerOptions);

  constructor(router: Router, callsMax: number) {
    this.#router = router;
    this.#callsMax = callsMax;
  }

  /** Takes over a connection whose request the router has agreed to upgrade. */
  accept(request: IncomingMessage, socket: Socket, head: Buffer): void {
    this.#server.handleUpgrade(request, socket, head, (webSocket) => {
      const deps = { webSocket, request, router: this.#router, callsMax: this.#callsMax };
      const session = new WebSocketSession(deps);
      this.#sessions.add(session);
      webSocket.once("close", () => this.#sessions.delete(session));
    });
  }

  /** Each connection closes once its open calls are over. */
  retire(): void {
    for (const session of this.#sessions) session.retire();
  }
}
