/** Upgrades HTTP/1.1 connections to the wire. */
import type { IncomingMessage } from "node:http";
import type { Socket } from "node:net";
import { type ServerOptions, WebSocketServer } from "ws";
import { messageBytesMax, webSocketProtocol } from "../../api/websocket/protocol.ts";
import { lingerMs } from "../limits.ts";
import type { Router } from "../router.ts";
import { WebSocketSession } from "./websocket-session.ts";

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
      const parts = { webSocket, request, router: this.#router, callsMax: this.#callsMax };
      const session = new WebSocketSession(parts);
      this.#sessions.add(session);
      webSocket.once("close", () => this.#sessions.delete(session));
    });
  }

  /** Each connection closes once its open calls are over. */
  retire(): void {
    for (const session of this.#sessions) session.retire();
  }
}
