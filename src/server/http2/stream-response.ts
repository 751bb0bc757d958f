import { EventEmitter } from "node:events";
import { type OutgoingHttpHeaders, validateHeaderValue } from "node:http";
import { constants, type ServerHttp2Stream } from "node:http2";
import type { HttpResponse } from "../http-messages.ts";
import { withoutPadding } from "./stream-request.ts";

type Sent = (error?: Error | null) => void;

/**
 * The response on an HTTP/2 stream. Node's own `Http2ServerResponse` reports "finish" to a client
 * that is gone, has no `destroyed`, and breaks off with the code for "no error".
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
  #onSent: Sent | undefined;

  constructor(stream: ServerHttp2Stream) {
    super();
    this.#stream = stream;
    stream.on("close", () => {
      // The stream of a complete exchange may close before its last write is reported.
      this.#over(this.#isEnding && stream.rstCode === constants.NGHTTP2_NO_ERROR);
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

  write(chunk: Uint8Array | string, more?: BufferEncoding | Sent): void {
    const [encoding, sent] = typeof more === "string" ? [more] : ["utf8" as const, more];
    if (this.destroyed) queueMicrotask(() => sent?.(new Error("the stream is closed")));
    // A response to HEAD has no body.
    else if (this.#stream.writableEnded) queueMicrotask(() => sent?.());
    else this.#stream.write(chunk, encoding, sent);
  }

  addTrailers(fields: readonly [name: string, value: string][]): void {
    for (const [name, value] of fields) addField(this.#trailers, name, value);
  }

  end(body?: Uint8Array | string, more?: BufferEncoding | Sent): void {
    if (this.#isEnding || this.destroyed) return;
    this.#isEnding = true;
    if (typeof more === "function") this.#onSent = more;
    const stream = this.#stream;
    if (stream.writableEnded) {
      queueMicrotask(() => this.#over(true));
      return;
    }
    stream.once("finish", () => {
      if (!stream.closed) this.#over(true);
    });
    stream.end(body ?? "", typeof more === "string" ? more : "utf8");
  }

  destroy(): void {
    // Not `close`, which first ends the body as if it were complete.
    if (!this.#isOver) this.#stream.destroy(new Error("the response was broken off"));
  }

  #over(isSent: boolean): void {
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
