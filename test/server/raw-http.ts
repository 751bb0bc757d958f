/** Requests as bytes, responses as they came. */
import { connect, type Socket } from "node:net";
import { connect as connectTls } from "node:tls";
import { request } from "undici";
import { clientFor, dispatcherFor } from "./tls-clients.ts";

export interface RawHttpResponse {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly text: string;
  readonly json: Record<string, unknown>;
}

export interface Call {
  readonly method?: "GET" | "POST" | "PUT" | "DELETE";
  readonly body?: string | Uint8Array;
  readonly headers?: Readonly<Record<string, string>>;
}

/** One request through a usual client, on a connection that no server may have closed meanwhile. */
export async function call(url: string, options: Call = {}): Promise<RawHttpResponse> {
  const response = await request(url, {
    method: options.method ?? (options.body === undefined ? "GET" : "POST"),
    headers: { ...options.headers },
    ...(dispatcherFor(url) ?? { reset: true }),
    body: options.body === undefined ? null : Buffer.from(options.body),
  });
  const text = await response.body.text();
  const headers = Object.fromEntries(
    Object.entries(response.headers).map(([name, value]) => [name, String(value)]),
  );
  const isJson = headers["content-type"] === "application/json" && text !== "";
  return {
    status: response.statusCode,
    headers,
    text,
    json: isJson ? (JSON.parse(text) as Record<string, unknown>) : {},
  };
}

/** A connection for sending and receiving raw bytes. */
export class RawConnection {
  readonly socket: Socket;
  received = "";

  constructor(url: string, tls = clientFor(url)) {
    const { hostname: host, port } = new URL(url);
    const to = { host, port: Number(port) };
    this.socket = tls === undefined ? connect(to) : connectTls({ ...to, ...tls });
    this.socket.on("data", (chunk) => {
      this.received += chunk.toString("latin1");
    });
    this.socket.on("error", () => {});
  }

  say(text: string): void {
    this.socket.write(text, "latin1");
  }

  /** Stops sending and goes on listening, as `nc -N` does. */
  hangUp(): void {
    this.socket.end();
  }

  /** Resolves when the received text matches; rejects if the connection ends first. */
  until(pattern: RegExp): Promise<string> {
    return new Promise((resolve, reject) => {
      const check = (): void => {
        if (!pattern.test(this.received)) return;
        this.socket.off("data", check);
        this.socket.off("close", gone);
        resolve(this.received);
      };
      const gone = (): void => reject(new Error(`closed after: ${this.received}`));
      this.socket.on("data", check);
      this.socket.once("close", gone);
      check();
      if (this.socket.closed) gone();
    });
  }

  closed(): Promise<void> {
    return new Promise((resolve) => {
      if (this.socket.closed) resolve();
      else this.socket.once("close", () => resolve());
    });
  }
}
