import type { IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";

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
