/** One keep-alive connection that sends a request at a time; as cheap as a client can be. */
import { readFileSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { connect as connectSecurely } from "node:tls";
import { parseClientBundle, tlsOptionsOf } from "../../src/security/bundle.ts";

export interface RawResponse {
  readonly head: string;
  readonly body: string;
}

/** For `https:`, with the bundle that `LOCKD_CLIENT_BUNDLE` names. */
function socketTo({ protocol, hostname, port }: URL): Socket {
  if (protocol !== "https:") return connect(Number(port), hostname);
  const file = process.env.LOCKD_CLIENT_BUNDLE ?? "";
  const options = tlsOptionsOf(parseClientBundle(readFileSync(file), file));
  return connectSecurely(Number(port), hostname, {
    ...options,
    checkServerIdentity: () => undefined,
  });
}

export class HttpConnection {
  readonly #socket: Socket;
  #received = "";
  #settle: ((response: RawResponse) => void) | undefined;

  constructor(url: string) {
    this.#socket = socketTo(new URL(url));
    this.#socket.setNoDelay(true);
    this.#socket.on("data", (chunk) => this.#receive(chunk.toString("latin1")));
    this.#socket.on("error", (error) => {
      throw error;
    });
  }

  post(path: string, body: string, headers = ""): Promise<RawResponse> {
    const text =
      `POST ${path} HTTP/1.1\r\nHost: x\r\n${headers}` +
      `Content-Length: ${body.length}\r\n\r\n${body}`;
    return new Promise((resolve) => {
      this.#settle = resolve;
      this.#socket.write(text, "latin1");
    });
  }

  close(): void {
    this.#socket.destroy();
  }

  #receive(text: string): void {
    this.#received += text;
    const at = this.#received.indexOf("\r\n\r\n");
    if (at === -1) return;
    const length = Number(/content-length: (\d+)/i.exec(this.#received)?.[1] ?? 0);
    if (this.#received.length < at + 4 + length) return;
    const head = this.#received.slice(0, at);
    const body = this.#received.slice(at + 4, at + 4 + length);
    this.#received = this.#received.slice(at + 4 + length);
    const settle = this.#settle;
    this.#settle = undefined;
    settle?.({ head, body });
  }
}
