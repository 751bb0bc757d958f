import { EventEmitter } from "node:events";
import { type IncomingHttpHeaders, type OutgoingHttpHeaders, validateHeaderValue } from "node:http";
import {
  constants,
  performServerHandshake,
  type ServerHttp2Session,
  type ServerHttp2Stream,
  type ServerOptions,
} from "node:http2";
import type { Socket } from "node:net";
import { Readable } from "node:stream";
import type { Clock, ScheduledCall } from "../../ports/clock.ts";
import { headerBytesMax, headerLinesMax, idleConnectionMs, lingerMs } from "../limits.ts";
import type { Connections } from "../listener.ts";
import type { Router } from "../router.ts";
import { ClientGone } from "./exchange.ts";
import {
  connectRefusal,
  expectationRefusal,
  type HttpRequest,
  type HttpResponse,
} from "./messages.ts";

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

/**
 * The request of an HTTP/2 stream. Node's own `Http2ServerRequest` ends normally when its stream is
 * reset, so half an upload would be stored as if it were the whole.
 */
export class StreamRequest extends Readable implements HttpRequest {
  readonly method: string | undefined;
  url: string | undefined;
  readonly httpVersion = "2.0";
  readonly socket: Socket;
  headers: IncomingHttpHeaders;
  rawHeaders: string[] = [];
  complete = false;
  bytesRead = 0;
  readonly #stream: ServerHttp2Stream;

  constructor(stream: ServerHttp2Stream, headers: IncomingHttpHeaders, socket: Socket) {
    super();
    this.#stream = stream;
    this.socket = socket;
    this.headers = asInHttp1(headers);
    this.method = headers[":method"] as string | undefined;
    this.url = headers[":path"] as string | undefined;
    stream.on("data", (chunk: Buffer) => {
      this.bytesRead += chunk.length;
      if (!this.push(chunk)) stream.pause();
    });
    stream.on("end", () => {
      // A reset ends the stream too, but closes it first.
      if (stream.closed) return;
      this.complete = true;
      this.push(null);
    });
    stream.on("close", () => {
      if (!this.complete) this.destroy(new ClientGone());
    });
  }

  override _read(): void {
    this.#stream.resume();
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    // A reset without an error code stops the upload, and leaves a complete response valid.
    if (!this.complete) this.#stream.destroy();
    // As in `node:http`, a request that nobody reads fails silently.
    done(this.listenerCount("error") === 0 ? null : error);
  }
}

/** Trims the values, and copies `:authority` to `host`. */
function asInHttp1(headers: IncomingHttpHeaders): IncomingHttpHeaders {
  for (const name in headers) {
    const value = headers[name];
    if (typeof value === "string") headers[name] = withoutPadding(value);
  }
  const authority = headers[":authority"];
  if (typeof authority === "string") headers.host = authority;
  return headers;
}

/** Not `trim`, which also takes 0xa0, a byte of many UTF-8 characters. */
function withoutPadding(value: string): string {
  const isPadding = (at: number): boolean => value[at] === " " || value[at] === "\t";
  let from = 0;
  let to = value.length;
  while (from < to && isPadding(from)) from += 1;
  while (to > from && isPadding(to - 1)) to -= 1;
  return value.slice(from, to);
}

type WriteCallback = (error?: Error | null) => void;

/**
 * The response on an HTTP/2 stream. Node's own `Http2ServerResponse` emits "finish" when the client
 * is gone, has no `destroyed`, and aborts with the code for "no error".
 */
export class StreamResponse extends EventEmitter implements HttpResponse {
  statusCode = 200;
  headersSent = false;
  writableFinished = false;
  shouldKeepAlive = true;
  readonly #stream: ServerHttp2Stream;
  #trailers: OutgoingHttpHeaders = {};
  #isEnding = false;
  #isOver = false;
  #onSent: WriteCallback | undefined;

  constructor(stream: ServerHttp2Stream) {
    super();
    this.#stream = stream;
    stream.on("close", () => {
      // The stream of a complete exchange may close before its last write is reported.
      this.#finish(this.#isEnding && stream.rstCode === constants.NGHTTP2_NO_ERROR);
    });
  }

  get destroyed(): boolean {
    return this.#isOver || this.#stream.closed || this.#stream.destroyed;
  }

  get writableNeedDrain(): boolean {
    return this.#stream.writableNeedDrain;
  }

  writeHead(status: number, headers: readonly string[]): void {
    const fields: OutgoingHttpHeaders = { ":status": status };
    for (let at = 0; at < headers.length; at += 2) {
      addField(fields, headers[at] ?? "", headers[at + 1] ?? "");
    }
    this.statusCode = status;
    this.headersSent = true;
    if (this.destroyed) return;
    const stream = this.#stream;
    const waitForTrailers = fields.trailer !== undefined;
    if (waitForTrailers) stream.once("wantTrailers", () => stream.sendTrailers(this.#trailers));
    stream.respond(fields, { waitForTrailers });
  }

  /** Nothing to do: headers never wait for the body. */
  flushHeaders(): void {}

  write(chunk: Uint8Array | string, more?: BufferEncoding | WriteCallback): void {
    const [encoding, sent] = typeof more === "string" ? [more] : ["utf8" as const, more];
    if (this.destroyed) queueMicrotask(() => sent?.(new Error("the stream is closed")));
    // A response to HEAD has no body.
    else if (this.#stream.writableEnded) queueMicrotask(() => sent?.());
    else this.#stream.write(chunk, encoding, sent);
  }

  addTrailers(fields: readonly [name: string, value: string][]): void {
    for (const [name, value] of fields) addField(this.#trailers, name, value);
  }

  end(body?: Uint8Array | string, more?: BufferEncoding | WriteCallback): void {
    if (this.#isEnding || this.destroyed) return;
    this.#isEnding = true;
    if (typeof more === "function") this.#onSent = more;
    const stream = this.#stream;
    if (stream.writableEnded) {
      queueMicrotask(() => this.#finish(true));
      return;
    }
    stream.once("finish", () => {
      if (!stream.closed) this.#finish(true);
    });
    stream.end(body ?? "", typeof more === "string" ? more : "utf8");
  }

  destroy(): void {
    // Not `close`, which first ends the body as if it were complete.
    if (!this.#isOver) this.#stream.destroy(new Error("the response was aborted"));
  }

  #finish(isSent: boolean): void {
    if (this.#isOver) return;
    this.#isOver = true;
    if (isSent) {
      this.writableFinished = true;
      this.#onSent?.();
      this.emit("finish");
    }
    this.emit("close");
  }
}

/** @throws TypeError for a value that would corrupt the header block */
function addField(fields: OutgoingHttpHeaders, name: string, value: string): void {
  validateHeaderValue(name, value);
  // HTTP/2 forbids this header, and white space around a value.
  if (name !== "Connection") fields[name.toLowerCase()] = withoutPadding(value);
}
