import {
  createServer,
  type IncomingMessage,
  type Server,
  type ServerResponse,
  STATUS_CODES,
} from "node:http";
import type { Socket } from "node:net";
import { failure, type LockdError } from "../../api/errors.ts";
import { headerBytesMax, headerLinesMax, headersTimeoutMs, idleConnectionMs } from "../limits.ts";
import { type Connections, endLingering } from "../listener.ts";
import type { Router } from "../router.ts";
import { acceptWebSockets } from "../websocket/upgrade.ts";
import { errorResponse } from "./exchange.ts";
import { connectRefusal, expectationRefusal } from "./messages.ts";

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
  const retireWebSockets = acceptWebSockets(server, {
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

/** Limit of a pipelined request's body; Node stops reading a connection at a few times this. */
const pipelinedBodyBytesMax = 16 * 1024;

/** Limit of requests pipelined behind a running one; ordinary clients pipeline none. */
const pipelinedRequestsMax = 1_000;

/**
 * Runs the requests of one connection one at a time, in the order of their responses.
 *
 * If they ran concurrently, responses would pile up behind one that waits, and Node would stop
 * reading the connection. A disconnect would then go unnoticed, and a waiter that is long gone
 * could be granted a lease.
 */
export class Pipelines {
  readonly #waiting = new WeakMap<Socket, number>();
  readonly #newest = new WeakMap<Socket, ServerResponse>();

  /**
   * Runs a request once all earlier responses are sent, unless the connection ends first. Cuts a
   * connection with too many queued requests, or with a pipelined body too long to buffer: reading
   * would stop, and a disconnect would go unnoticed.
   */
  enqueue(response: ServerResponse, run: () => void): void {
    const { socket } = response.req;
    const before = this.#newest.get(socket);
    this.#newest.set(socket, response);
    // Node assigns the socket only to the response that is sent next.
    if (response.socket !== null) {
      run();
      return;
    }
    const waiting = (this.#waiting.get(socket) ?? 0) + 1;
    // A response that has ended blocks nothing. Over TLS the client may even have read it before
    // Node reports it as sent, and then is not pipelining at all.
    const isHeldUp = before?.writableEnded !== true;
    if (waiting > pipelinedRequestsMax || (isHeldUp && isLong(response.req))) {
      socket.destroy();
      return;
    }
    this.#waiting.set(socket, waiting);
    response.once("socket", () => {
      this.#waiting.set(socket, (this.#waiting.get(socket) ?? 1) - 1);
      run();
    });
  }

  /** False while a part of the last request is still to come. */
  isComplete(socket: Socket): boolean {
    return this.#newest.get(socket)?.req.complete !== false;
  }

  /**
   * True if the client would read bytes written now as the response to its latest request: no
   * response is outstanding, or only the one to the request that is still arriving.
   */
  isFree(socket: Socket): boolean {
    const newest = this.#newest.get(socket);
    if (newest === undefined || newest.writableFinished) return true;
    return !newest.req.complete && newest.socket !== null && !newest.headersSent;
  }
}

function isLong({ headers }: IncomingMessage): boolean {
  if ("transfer-encoding" in headers) return true;
  return Number(headers["content-length"] ?? 0) > pipelinedBodyBytesMax;
}

/**
 * Responds to input that never became a request: malformed HTTP, oversized headers, CONNECT. The
 * responses have the usual JSON error body, because clients parse nothing else. The connection is
 * then closed, because the start of the next request cannot be found.
 */
function handleClientErrors(server: Server, router: Router, pipelines: Pipelines): void {
  // After an error the parser reports every further chunk too; respond only once.
  const refused = new WeakSet<Socket>();
  server.on("clientError", (error: NodeJS.ErrnoException, stream) => {
    const socket = stream as Socket;
    if (refused.has(socket)) return;
    refused.add(socket);
    const hasNoRequest = socket.bytesRead === 0 || error.code === "ECONNRESET";
    if (hasNoRequest || !socket.writable || !pipelines.isFree(socket)) socket.destroy(error);
    else refuse(socket, router, { error: refusalOf(error) });
  });
  // After an `Upgrade` header the parser does not report a truncated body, because another protocol
  // might follow. The request would wait for the rest for ever and keep its socket.
  server.on("connection", (socket) => {
    socket.once("end", () => {
      if (pipelines.isComplete(socket)) return;
      const error = new Error("invalid end of the input");
      const code = "HPE_INVALID_EOF_STATE";
      server.emit("clientError", Object.assign(error, { code }), socket);
    });
  });
  server.on("connect", ({ headers }: IncomingMessage, stream) => {
    const allow = ["Allow", "GET, POST, PUT, DELETE"];
    const socket = stream as Socket;
    // Node has removed its own listeners; a connection reset must not crash the process.
    socket.on("error", () => socket.destroy());
    refuse(socket, router, { error: connectRefusal(), headers: allow, request: headers });
  });
  server.on("checkExpectation", (request, response) => {
    const error = expectationRefusal(request.headers.expect ?? "");
    pipelines.enqueue(response, () => router.refuse(request, response, error));
  });
}

function refusalOf(error: NodeJS.ErrnoException & { readonly reason?: string }): LockdError {
  switch (error.code) {
    case "HPE_HEADER_OVERFLOW":
      return failure("headers_too_large", `the headers are longer than ${headerBytesMax} bytes`);
    case "HPE_CHUNK_EXTENSIONS_OVERFLOW":
      return failure("chunk_extensions_too_large", "the chunk extensions are too long");
    case "ERR_HTTP_REQUEST_TIMEOUT":
      return failure("request_timeout", `no complete headers within ${headersTimeoutMs} ms`);
    case "HPE_INVALID_EOF_STATE":
      return failure("malformed_request", "the connection ended in the middle of the request");
    default: {
      const reason = (error.reason ?? error.message).slice(0, 200);
      return failure("malformed_request", `this is not HTTP/1.1: ${reason}`);
    }
  }
}

/** Writes the response directly to the socket, since there is no `ServerResponse`. */
function refuse(
  socket: Socket,
  router: Router,
  why: {
    readonly error: LockdError;
    readonly headers?: readonly string[];
    readonly request?: IncomingMessage["headers"];
  },
): void {
  const { status, body } = errorResponse(why.error);
  const json = Buffer.from(JSON.stringify(body));
  const headers = ["X-Correlation-Id", router.correlationIdFor(why.request?.["x-correlation-id"])];
  headers.push("Content-Type", "application/json", ...(why.headers ?? []));
  headers.push("Content-Length", String(json.length));
  if (router.announcesDrain) headers.push("Shutdown-Imminent", "true");
  headers.push("Date", new Date().toUTCString(), "Connection", "close");
  let head = `HTTP/1.1 ${status} ${STATUS_CODES[status] ?? ""}\r\n`;
  for (let at = 0; at < headers.length; at += 2) head += `${headers[at]}: ${headers[at + 1]}\r\n`;
  endLingering(socket, Buffer.concat([Buffer.from(`${head}\r\n`), json]));
}
