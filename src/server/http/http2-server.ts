import type { IncomingHttpHeaders } from "node:http";
import {
  performServerHandshake,
  type ServerHttp2Session,
  type ServerHttp2Stream,
  type ServerOptions,
} from "node:http2";
import type { Socket } from "node:net";
import type { Clock, ScheduledCall } from "../../engine/ports/clock.ts";
import { headerBytesMax, headerLinesMax, idleConnectionMs, lingerMs } from "../limits.ts";
import type { Connections } from "../listener.ts";
import type { Router } from "../router.ts";
import { StreamRequest, StreamResponse } from "./http2-stream.ts";
import type { HttpRequest, HttpResponse } from "./messages.ts";
import { connectRefusal, expectationRefusal } from "./refusals.ts";

/** Bytes in flight for a stream and a connection; the default, 64 KiB, is 640 KiB/s at 100 ms. */
const streamWindowBytes = 1024 * 1024;
const connectionWindowBytes = 16 * 1024 * 1024;

/** Limit of a request's headers. A little above it, nghttp2 would end the whole connection. */
const headerListBytesMax = 128 * 1024;

/** Disables Node's limits against anonymous floods, which legitimate clients would hit. */
const unlimited = 2 ** 31 - 1;

export interface Http2Dependencies {
  readonly router: Router;
  readonly clock: Clock;
  /** Requests at once on one connection; 0 for no limit. */
  readonly streamsMax: number;
  readonly handle: (request: HttpRequest, response: HttpResponse) => void;
}

/** Speaks HTTP/2 on connections whose clients are authenticated. */
export function http2Server(deps: Http2Dependencies): Connections {
  const options: ServerOptions = {
    settings: {
      maxConcurrentStreams: deps.streamsMax || unlimited,
      initialWindowSize: streamWindowBytes,
      maxHeaderListSize: headerListBytesMax,
    },
    maxHeaderListPairs: headerLinesMax,
    maxSendHeaderBlockLength: headerBytesMax,
    // Counts responses that wait for a slow reader; at 10 MB Node would refuse every new request.
    maxSessionMemory: unlimited,
    // Every wait that a client cancels is a reset; after 1000 Node would end the connection.
    streamResetBurst: unlimited,
    streamResetRate: unlimited,
    // Otherwise a header with a space around its value is dropped, even a precondition.
    strictFieldWhitespaceValidation: false,
  };
  const sessions = new Set<ServerHttp2Session>();
  return {
    accept(socket) {
      const session = performServerHandshake(socket, options);
      sessions.add(session);
      socket.once("close", () => sessions.delete(session));
      serveSession(session, socket, deps);
    },
    closeIdle() {
      // Sends GOAWAY; the connection ends after its last open request.
      for (const session of sessions) session.close();
    },
  };
}

function serveSession(session: ServerHttp2Session, socket: Socket, deps: Http2Dependencies): void {
  const { clock } = deps;
  session.setLocalWindowSize(connectionWindowBytes);
  // A failure closes the streams concerned, and their requests notice that.
  session.on("error", ignore);
  // A half-closed HTTP/2 connection is useless: the client cannot even acknowledge data.
  socket.once("end", () => socket.destroy());
  socket.once("finish", () => clock.schedule(lingerMs, () => socket.destroy()));
  let open = 0;
  let usedAtMs = clock.monotonicMs();
  let idleCheck: ScheduledCall;
  const closeIfIdle = (): void => {
    const idleMs = open === 0 ? clock.monotonicMs() - usedAtMs : 0;
    if (idleMs >= idleConnectionMs) session.close();
    else idleCheck = clock.schedule(idleConnectionMs - idleMs, closeIfIdle);
  };
  closeIfIdle();
  socket.once("close", () => idleCheck.cancel());
  const streamClosed = (): void => {
    open -= 1;
    usedAtMs = clock.monotonicMs();
  };
  session.on("stream", (stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => {
    stream.on("error", ignore);
    if (stream.closed) return void stream.destroy();
    open += 1;
    stream.on("close", streamClosed);
    serveStream(stream, new StreamRequest(stream, headers, socket), deps);
  });
}

/** Does for a stream what `node:http` does before and after it calls its handler. */
function serveStream(
  stream: ServerHttp2Stream,
  request: StreamRequest,
  deps: Http2Dependencies,
): void {
  const response = new StreamResponse(stream);
  response.on("finish", () => {
    if (request.readableFlowing === null) request.resume();
  });
  // After a reset with the code for "no error", Node would wait until the body has been read.
  stream.on("aborted", () => process.nextTick(() => stream.destroy()));
  const { expect } = request.headers;
  if (request.method === "CONNECT") deps.router.refuse(request, response, connectRefusal());
  else if (expect !== undefined && expect.toLowerCase() !== "100-continue") {
    deps.router.refuse(request, response, expectationRefusal(expect));
  } else {
    if (expect !== undefined) stream.additionalHeaders({ ":status": 100 });
    deps.handle(request, response);
  }
}

function ignore(): void {}
