/** Servers with mutual TLS, and clients for them. */
import { once } from "node:events";
import {
  type ClientHttp2Session,
  type ClientHttp2Stream,
  connect,
  type IncomingHttpHeaders,
  type OutgoingHttpHeaders,
} from "node:http2";
import { type ConnectionOptions, connect as connectTls, type TLSSocket } from "node:tls";
import { Agent } from "undici";
import { parseClientBundle, tlsOptionsOf } from "../../src/security/bundle.ts";

export function presenting({ pem }: { readonly pem: string }): ConnectionOptions {
  const bundle = parseClientBundle(pem, "client.pem");
  return { ...tlsOptionsOf(bundle), checkServerIdentity: () => undefined };
}

const usualClients = new Map<string, { tls: ConnectionOptions; dispatcher: Agent }>();

/** Makes `call` and `RawConnection` present this bundle to the server at `url`. */
export function reachWith(url: string, bundle: { readonly pem: string }, allowH2 = false): Agent {
  const tls = presenting(bundle);
  const dispatcher = new Agent({ connect: tls as object, allowH2 });
  usualClients.set(new URL(url).origin, { tls, dispatcher });
  return dispatcher;
}

export function clientFor(url: string): ConnectionOptions | undefined {
  return usualClients.get(new URL(url).origin)?.tls;
}

export function dispatcherFor(url: string): { readonly dispatcher: Agent } | undefined {
  const usual = usualClients.get(new URL(url).origin);
  return usual && { dispatcher: usual.dispatcher };
}

/** One request over HTTP/2, and what has come back so far. */
export class Http2Call {
  readonly stream: ClientHttp2Stream;
  readonly closed: Promise<this>;
  headers: IncomingHttpHeaders = {};
  trailers: IncomingHttpHeaders = {};
  text = "";

  constructor(stream: ClientHttp2Stream) {
    this.stream = stream;
    stream.on("response", (headers) => Object.assign(this, { headers }));
    stream.on("trailers", (trailers) => Object.assign(this, { trailers }));
    stream.on("data", (chunk: Buffer) => {
      this.text += chunk.toString("latin1");
    });
    stream.on("error", () => {});
    this.closed = new Promise((resolve) => stream.once("close", () => resolve(this)));
  }

  get status(): number {
    return Number(this.headers[":status"]);
  }

  get json(): Record<string, unknown> {
    return JSON.parse(this.text);
  }
}

export class Http2Client {
  readonly session: ClientHttp2Session;
  readonly socket: TLSSocket;

  constructor(url: string, tls: ConnectionOptions) {
    const { hostname: host, port } = new URL(url);
    this.socket = connectTls({ ...tls, host, port: Number(port), ALPNProtocols: ["h2"] });
    const limits = { maxSessionMemory: 1_000, maxSendHeaderBlockLength: 1e6 };
    this.session = connect(url, { ...limits, createConnection: () => this.socket });
    this.session.on("error", () => {});
  }

  /** Sends the headers; the body is up to the caller. */
  begin(path: string, headers: OutgoingHttpHeaders = {}): Http2Call {
    const all = { ":method": "POST", ":path": path, ...headers };
    return new Http2Call(this.session.request(all));
  }

  /** Sends a whole request, without announcing its length. */
  send(path: string, body: object | string = "", headers: OutgoingHttpHeaders = {}): Http2Call {
    const call = this.begin(path, headers);
    const isRaw = typeof body === "string" || body instanceof Uint8Array;
    if (!call.stream.writableEnded) call.stream.end(isRaw ? body : JSON.stringify(body));
    return call;
  }

  ask(path: string, body?: object | string, headers?: OutgoingHttpHeaders): Promise<Http2Call> {
    return this.send(path, body, headers).closed;
  }

  async closed(): Promise<void> {
    if (!this.session.destroyed) await once(this.session, "close").catch(() => {});
  }
}
