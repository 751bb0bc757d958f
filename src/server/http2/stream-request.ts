import type { IncomingHttpHeaders } from "node:http";
import type { ServerHttp2Stream } from "node:http2";
import type { Socket } from "node:net";
import { Readable } from "node:stream";
import { ClientGone } from "../exchange.ts";
import type { HttpRequest } from "../http-messages.ts";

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
    // Without an error: tells the client to stop sending, and leaves a complete response valid.
    if (!this.complete) this.#stream.destroy();
    // As in `node:http`, a request that nobody reads fails silently.
    done(this.listenerCount("error") === 0 ? null : error);
  }
}

/** Trims the values, and gives the authority its older name. */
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
export function withoutPadding(value: string): string {
  const isPadding = (at: number): boolean => value[at] === " " || value[at] === "\t";
  let [from, to] = [0, value.length];
  while (from < to && isPadding(from)) from += 1;
  while (to > from && isPadding(to - 1)) to -= 1;
  return value.slice(from, to);
}
