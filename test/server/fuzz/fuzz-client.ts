/** Sends drawn requests over HTTP/1.1, HTTP/2 and the WebSocket, and damages some on the way. */
import { once } from "node:events";
import { Agent, request as http1Request } from "node:https";
import type { Readable } from "node:stream";
import type { ConnectionOptions } from "node:tls";
import { gzipSync } from "node:zlib";
import { WebSocket } from "ws";
import { rowsOf } from "../../../src/api/operations/fields.ts";
import type { AnyOperation } from "../../../src/api/operations/operation.ts";
import { orUndefined } from "../../../src/api/or-undefined.ts";
import { packetFormOf } from "../../../src/api/websocket/packet-forms.ts";
import type { Rng } from "../../sim/rng.ts";
import { Http2Client } from "../tls-clients.ts";
import { print, RequestDrawer } from "./draw-request.ts";

type Json = Record<string, unknown>;

export const transports = ["HTTP/1.1", "HTTP/2", "WebSocket"] as const;

export interface Outcome {
  readonly sent: string;
  /** 0 if the call was given up, or its connection ended. */
  readonly status: number;
  readonly text: string;
}

/** A call that may wait for ever by design is given up after this long. */
const patienceMs = 50;

const mayWait = /acquire|dequeue|subscribe|watch|events|\/tc\/cluster\/(vote|remove|recover)/;

const bodies = ['{"a":1}', '{"a":"x"}', "[1.0]", "", "{", `"${"x".repeat(70_000)}"`];

export class FuzzClient {
  readonly #url: string;
  readonly #tls: ConnectionOptions;
  readonly #rng: Rng;
  readonly #drawer: RequestDrawer;
  readonly #agent: Agent;
  #http2: Http2Client | undefined;
  #socket: WebSocket | undefined;
  #lastId = 0;

  constructor(url: string, tls: ConnectionOptions, rng: Rng) {
    this.#url = url;
    this.#tls = tls;
    this.#rng = rng;
    this.#drawer = new RequestDrawer(rng, url);
    this.#agent = new Agent({ ...tls, keepAlive: true });
  }

  close(): void {
    this.#agent.destroy();
    this.#http2?.session.destroy();
    this.#socket?.terminate();
  }

  async call(operation: AnyOperation, transport: (typeof transports)[number]): Promise<Outcome> {
    const values = this.#drawer.draw(operation);
    if (this.#rng.chance(0.03)) values.unknown = this.#drawer.odd();
    const outcome = await (transport === "WebSocket"
      ? this.#byFrame(operation, values)
      : this.#byHttp(operation, values, transport));
    for (const line of outcome.text.split("\n", 20)) {
      if (/^[{[]/.test(line)) orUndefined(() => this.#drawer.record(JSON.parse(line)));
    }
    return outcome;
  }

  async #byFrame(operation: AnyOperation, values: Json): Promise<Outcome> {
    const rng = this.#rng;
    const drawer = this.#drawer;
    if (this.#socket?.readyState !== WebSocket.OPEN) {
      this.#socket = new WebSocket(`${this.#url}/v1/wire`, "lockd.1", this.#tls as object);
      await once(this.#socket, "open");
    }
    const socket = this.#socket;
    const id = ++this.#lastId;
    if (operation.requestType !== undefined)
      values.body = rng.chance(0.1) ? drawer.odd() : rng.pick(bodies);
    const extra = rng.pick(["correlation_id", "traceparent", "window", "exact_seconds"]);
    const context = rng.chance(0.1) ? { [extra]: drawer.odd() } : {};
    const sent = print([[id, packetFormOf(operation)?.name, values, context]]);
    socket.send(sent);
    const cancel = (): void => socket.send(`[[${id},${rng.pick([1, -1, 2 ** 52])}],[${id}]]`);
    const timer = mayWait.test(operation.path) ? setTimeout(cancel, patienceMs) : undefined;
    return new Promise((resolve) => {
      const end = (status: number, text: string): void => {
        socket.off("message", record).off("close", closed);
        // A stream's first packet is not its last.
        if (timer !== undefined) socket.send(`[[${id}]]`);
        clearTimeout(timer);
        resolve({ sent, status, text });
      };
      const closed = (): void => end(0, "");
      const record = (data: Buffer): void => {
        const frames: [number, unknown?, { status: number }?][] = JSON.parse(String(data));
        const frame = frames.find(([own]) => own === id);
        if (frame !== undefined) end(frame[2]?.status ?? 200, String(data));
      };
      socket.on("message", record).on("close", closed);
    });
  }

  #byHttp(operation: AnyOperation, values: Json, transport: string): Promise<Outcome> {
    const { method, path, headers, body } = this.#encoded(operation, values);
    const sent = `${method} ${path} ${JSON.stringify(headers)} ${body}`;
    return new Promise((resolve) => {
      let status = 0;
      let text = "";
      const read = (response: Readable): void =>
        void response.on("data", (chunk) => (text += chunk));
      let call: Pick<Readable, "destroy" | "on">;
      if (transport === "HTTP/2") {
        if (this.#http2?.session.destroyed ?? true) {
          this.#http2 = new Http2Client(this.#url, this.#tls);
        }
        const requested = this.#http2?.send(path, body, { ":method": method, ...headers });
        if (requested === undefined) return;
        read(requested.stream.on("response", (head) => (status = Number(head[":status"]))));
        call = requested.stream;
      } else {
        const options = { agent: this.#agent, method, headers, path };
        call = http1Request(this.#url, options, (response) => {
          status = response.statusCode ?? 0;
          read(response.on("error", () => {}));
        }).end(body) as unknown as Readable;
      }
      const timer = mayWait.test(path) ? setTimeout(() => call.destroy(), patienceMs) : undefined;
      call.on("error", () => {});
      call.on("close", () => {
        clearTimeout(timer);
        resolve({ sent, status, text });
      });
    });
  }

  /** Puts each field where the table says: into a header, the URL or the body. */
  #encoded(operation: AnyOperation, values: Json) {
    const rng = this.#rng;
    const method = operation.method ?? "POST";
    const query = new URLSearchParams();
    const headers: Record<string, string> = {};
    for (const { wire, header, field } of rowsOf(operation.request)) {
      const value = values[wire];
      const isInUrl = method !== "POST" || field.inQuery || (field.orQuery && rng.chance(0.2));
      if (value === undefined || (header === undefined && !isInUrl)) continue;
      const isPlain = typeof value === "string" || (Array.isArray(value) && value.length < 9);
      const text = (isPlain ? [value].flat().map(textOf).join() : print(value)).slice(0, 9_000);
      if (header === undefined) query.set(wire, text);
      else headers[header] = text.replace(/[^\x20-\x7e\xa1-\xff]/g, "?").trim();
      delete values[wire];
    }
    if (rng.chance(0.05))
      headers["x-lockd-exact-seconds"] = rng.pick(["ttl_seconds=0.5", "=", "x"]);
    if (rng.chance(0.05)) headers["x-idempotency-key"] = "i".repeat(rng.pick([1, 20, 200]));
    let text = operation.requestType === undefined ? print(values) : rng.pick(bodies);
    if (operation.requestType === "multipart/related") {
      const part = (name: string) =>
        `--b\r\nContent-Disposition: form-data; name="${name}"\r\n\r\n`;
      text = `${part("meta")}${print(values)}\r\n${part("payload")}${text}\r\n--b--\r\n`;
      headers["content-type"] = "multipart/related; boundary=b";
    }
    let body = this.#damaged(Buffer.from(method === "POST" ? text : ""));
    if (method === "POST" && rng.chance(0.1)) {
      headers["content-encoding"] = rng.pick(["gzip", "gzip", "br"]);
      body = this.#damaged(gzipSync(body));
    }
    return { method, path: `${operation.path}?${query}`, headers, body };
  }

  /** A changed byte could turn the server's own address into another one, so that stays whole. */
  #damaged(body: Buffer): Buffer {
    const rng = this.#rng;
    if (!rng.chance(0.06) || body.includes(this.#url)) return body;
    const at = rng.below(body.length);
    const inserted = Buffer.from(
      rng.pick(["\0", "\xff", '"', "\\", "[", "}", "\r\n--b"]),
      "latin1",
    );
    return Buffer.concat([body.subarray(0, at), inserted, body.subarray(rng.pick([at, 2 ** 30]))]);
  }
}

function textOf(value: unknown): string {
  return typeof value === "string" ? value : print(value);
}
