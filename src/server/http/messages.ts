/**
 * What the endpoints use of a request and a response. `node:http` provides all of it and defines
 * the behaviour; `http2-server.ts` implements the same for an HTTP/2 stream.
 */

import type { IncomingHttpHeaders } from "node:http";
import type { Socket } from "node:net";
import type { Readable } from "node:stream";
import { failure, type LockdError } from "../../api/errors.ts";

/** Emits "end" only after a complete body; a truncated body destroys it with an error. */
export interface HttpRequest extends Readable {
  readonly method?: string | undefined;
  url?: string | undefined;
  readonly httpVersion: string;
  headers: IncomingHttpHeaders;
  rawHeaders: string[];
  /** True once the whole body has arrived, read or not. */
  readonly complete: boolean;
  /** The connection, which other requests may be using at the same time. */
  readonly socket: Socket;
  /** Bytes of the body that have arrived. Absent over HTTP/1.1, where the socket counts them. */
  readonly bytesRead?: number;
}

/** Emits "finish" when all of it is sent, and "close" when it is over in any way. */
export interface HttpResponse {
  readonly statusCode: number;
  readonly headersSent: boolean;
  /** True once nothing more can be sent. */
  readonly destroyed: boolean;
  readonly writableFinished: boolean;
  readonly writableNeedDrain: boolean;
  /** False closes the connection afterwards, unless other requests share it. */
  shouldKeepAlive: boolean;
  /** `headers` is a flat list of names and values. */
  writeHead(status: number, headers: string[]): unknown;
  flushHeaders(): void;
  write(chunk: Uint8Array, sent?: (error?: Error | null) => void): unknown;
  write(text: string, encoding: BufferEncoding): unknown;
  /** Only after a `Trailer` header. */
  addTrailers(fields: readonly [name: string, value: string][]): void;
  end(chunk: Uint8Array, sent: () => void): unknown;
  end(body: Uint8Array | string, encoding: BufferEncoding): unknown;
  end(): unknown;
  /** Aborts the response, so that the client cannot mistake it for a complete one. */
  destroy(): unknown;
  once(event: "finish" | "close", listener: () => void): unknown;
  off(event: "finish" | "close", listener: () => void): unknown;
}

/** Over HTTP/1.1 a client can stop sending and go on reading; HTTP/2 resets the stream instead. */
export function isHttp2(request: HttpRequest): boolean {
  return request.httpVersion === "2.0";
}

export function hasNoBody(request: HttpRequest): boolean {
  const length = request.headers["content-length"];
  if (length !== undefined) return length === "0";
  // HTTP/2 needs no header to announce a body.
  return !isHttp2(request) && !("transfer-encoding" in request.headers);
}

export function connectRefusal(): LockdError {
  return failure("method_not_allowed", "CONNECT is not allowed: this is not a proxy");
}

export function expectationRefusal(expected: string): LockdError {
  return failure("expectation_failed", `unknown expectation "${expected.slice(0, 40)}"`);
}
