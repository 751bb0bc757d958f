import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { headerBytesMax, headerLinesMax, headersTimeoutMs, idleConnectionMs } from "../limits.ts";
import type { Connections } from "../listener.ts";
import type { Router } from "../router.ts";
import { offerWebSocket } from "../websocket/upgrade.ts";
import { Pipelines } from "./pipelines.ts";
import { handleClientErrors } from "./refusals.ts";

/** Serves HTTP/1.1 on connections that a `Listener` has accepted. */
export function http1Server(
  router: Router,
  handle: (request: IncomingMessage, response: ServerResponse) => void,
  webSocketCallsMax: number | undefined,
): Connections {
  const pipelines = new Pipelines();
  const server = createServer(
    {
      maxHeaderSize: headerBytesMax,
      headersTimeout: headersTimeoutMs,
      // No limit on a request's total time: acquires wait, and uploads can take long.
      requestTimeout: 0,
      keepAliveTimeout: idleConnectionMs,
      // Host is optional, and any value is accepted: unix socket clients send arbitrary ones.
      requireHostHeader: false,
      connectionsCheckingInterval: 1_000,
    },
    (request, response) => pipelines.enqueue(response, () => handle(request, response)),
  );
  server.timeout = 0;
  server.maxRequestsPerSocket = 0;
  server.maxHeadersCount = headerLinesMax;
  // Clients may half-close and wait for their response (`nc -N`). Without this untyped Node option,
  // the pending response would be discarded.
  Object.assign(server, { httpAllowHalfOpen: true });
  handleClientErrors(server, router, pipelines);
  const retireWebSockets = offerWebSocket(server, {
    router,
    pipelines,
    callsMax: webSocketCallsMax,
  });
  // Only from this event on does Node track connections, for the header timeout and for closing.
  server.emit("listening");
  return {
    accept: (socket) => void server.emit("connection", socket),
    closeIdle() {
      // Closes the idle connections, and stops the tracking's timer.
      server.close();
      retireWebSockets();
    },
  };
}
