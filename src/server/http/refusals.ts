/**
 * Responds to input that never became a request: malformed HTTP, oversized headers, CONNECT. The
 * responses have the usual JSON error body, because clients parse nothing else. The connection is
 * then closed, because the start of the next request cannot be found.
 */
import { type IncomingMessage, type Server, STATUS_CODES } from "node:http";
import type { Socket } from "node:net";
import { failure, type LockdError } from "../../api/errors.ts";
import { headerBytesMax, headersTimeoutMs, lingerMs } from "../limits.ts";
import type { Router } from "../router.ts";
import { errorResponse } from "./exchange.ts";
import type { Pipelines } from "./pipelines.ts";

export function handleClientErrors(server: Server, router: Router, pipelines: Pipelines): void {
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

export function connectRefusal(): LockdError {
  return failure("method_not_allowed", "CONNECT is not allowed: this is not a proxy");
}

export function expectationRefusal(expected: string): LockdError {
  return failure("expectation_failed", `unknown expectation "${expected.slice(0, 40)}"`);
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
  if (router.draining) headers.push("Shutdown-Imminent", "true");
  headers.push("Date", new Date().toUTCString(), "Connection", "close");
  let head = `HTTP/1.1 ${status} ${STATUS_CODES[status] ?? ""}\r\n`;
  for (let at = 0; at < headers.length; at += 2) head += `${headers[at]}: ${headers[at + 1]}\r\n`;
  endLingering(socket, Buffer.concat([Buffer.from(`${head}\r\n`), json]));
}

/**
 * After a full close, data that the client is still sending would reset the connection and discard
 * the response. So this closes only our half, and keeps reading for a moment.
 */
export function endLingering(socket: Socket, last: Uint8Array | string): void {
  const cut = setTimeout(() => socket.destroy(), lingerMs);
  socket.once("close", () => clearTimeout(cut));
  socket.end(last);
  socket.resume();
}
