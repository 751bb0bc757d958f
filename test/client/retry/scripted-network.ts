/**
 * Servers in memory that meet each request with the next reply of their script; the last reply
 * repeats. A reply is written `KIND[:HINT_SECONDS][@DELAY_MS][*TIMES]`, and its kind is one of:
 *
 * - `ok`; `replayed`, a lease found by its idempotency key
 * - `down`: no connection, so nothing was sent; `untrusted`: the same, because TLS is refused
 * - `reset`: the connection breaks after the request; `silent`: no response ever comes
 * - `cut`: a stream breaks off after one item; `cut-empty`: before it
 * - a status such as `502`: the page of a proxy
 * - an error code of lockd, such as `waiting`
 */

import { errorEntry } from "../../../src/api/error-registry.ts";
import { Connections } from "../../../src/client/transports/http/connections.ts";
import type { Endpoint } from "../../../src/client/transports/http/endpoints.ts";
import type {
  OutgoingRequest,
  ResponseHandler,
} from "../../../src/client/transports/http/http-transport.ts";
import { WebSocketCall } from "../../../src/client/transports/websocket/websocket-call.ts";
import type { WebSocketTransport } from "../../../src/client/transports/websocket/websocket-transport.ts";
import type { ClientClock } from "../../../src/platform/client-ports.ts";
import { versionBody } from "../../support/version-response.ts";

export interface Reply {
  readonly kind: string;
  readonly hintSeconds: number | undefined;
  readonly delayMs: number;
}

/** The replies that show in a readiness probe. To a probe, all others are `ok` and stay unused. */
const probeKinds = new Set(["down", "silent", "node_passive", "502"]);

/** One object with the required fields of every response. */
const success = {
  namespace: "default",
  key: "k",
  owner: "w",
  lease_id: "c5v9d0sl70b3m3q8ndg0",
  version: 1,
  fencing_token: 7,
  waiters: 1,
  new_version: 2,
  new_state_etag: "e2",
  bytes: 2,
  released: true,
  removed: true,
  queue: "q",
  message_id: "m1",
  meta_etag: "e1",
  duplicate: false,
  acked: true,
  changed: 1,
  queues: [],
  held: false,
  available: true,
  kind: "ready",
  at_unix_ms: 1,
};

const pair =
  '--b\r\nContent-Disposition: form-data; name="meta"\r\n\r\n' +
  `${JSON.stringify({ message: success })}\r\n` +
  '--b\r\nContent-Disposition: form-data; name="payload"\r\nContent-Length: 1\r\n\r\nx\r\n';

const controller = { pause() {}, resume() {}, abort() {} };

export class ScriptedNetwork {
  readonly #clock: ClientClock;
  readonly #log: (line: string) => void;
  readonly #scripts = new Map<string, Reply[]>();
  /** Set during an acquire, whose reads of the key's status count as probes. */
  isAcquiring = false;
  #events = 0;
  /** Responses name the transaction that a request has named last. */
  #txnId = "c5v9d0sl70b3m3q8ndgg";

  constructor(clock: ClientClock, log: (line: string) => void) {
    this.#clock = clock;
    this.#log = log;
  }

  script(server: string, words: readonly string[]): void {
    const replies = words.flatMap((word) => {
      const [, kind = "", hint, delayMs = 0, times = 1] =
        /^([\w-]+)(?::(\d+))?(?:@(\d+))?(?:\*(\d+))?$/.exec(word) ?? [];
      const hintSeconds = hint === undefined ? undefined : Number(hint);
      return Array<Reply>(Number(times)).fill({ kind, hintSeconds, delayMs: Number(delayMs) });
    });
    this.#scripts.set(server, replies);
  }

  /** Takes the reply to a request, and logs both. */
  replyTo(server: string, request: string): Reply {
    const script = this.#scripts.get(server) ?? [];
    const ok = { kind: "ok", hintSeconds: undefined, delayMs: 0 };
    const isProbe = request === "probe" || (request === "status" && this.isAcquiring);
    const isUsed = !isProbe || probeKinds.has(script[0]?.kind ?? "");
    const reply = (isUsed && (script.length > 1 ? script.shift() : script[0])) || ok;
    const delay = reply.delayMs > 0 ? ` after ${reply.delayMs} ms` : "";
    this.#log(`${server} ${request}: ${reply.kind}${delay}`);
    return reply;
  }

  /** Replaces the connections of all clients. @returns a function that puts them back */
  install(hasWebSocket: () => boolean): () => void {
    const { to, webSocketTo } = Connections.prototype;
    Connections.prototype.to = async (endpoint) => ({
      dispatch: (request, handler) => void this.#overHttp(nameOf(endpoint), request, handler),
      close: async () => {},
      destroy: async () => {},
    });
    Connections.prototype.webSocketTo = (endpoint) =>
      hasWebSocket() ? this.#webSocketTo(nameOf(endpoint)) : undefined;
    return () => Object.assign(Connections.prototype, { to, webSocketTo });
  }

  async #overHttp(server: string, request: OutgoingRequest, handler: ResponseHandler) {
    const name = /\w+(?=\?|$)/.exec(request.path)?.[0].replace("readyz", "probe") ?? "";
    if (name === "version") {
      // The scripts are about calls, so every server passes this check, even one that is down.
      handler.onResponseStart(controller, 200, {});
      handler.onResponseData(controller, Buffer.from(versionBody));
      return handler.onResponseEnd(controller);
    }
    const fail = (code: string) =>
      handler.onResponseError(controller, Object.assign(new Error(code), { code }));
    const reply = this.replyTo(server, name + detailsOf(request.body, request.headers));
    this.#txnId = /"txn_id":"(\w+)"/.exec(textOf(request.body))?.[1] ?? this.#txnId;
    const { kind } = reply;
    const isSent = kind !== "down" && kind !== "untrusted";
    if (isSent) handler.onRequestStart(controller);
    if (isSent && request.body !== null && !(request.body instanceof Uint8Array)) {
      await Array.fromAsync(request.body).catch(() => fail("EPIPE"));
    }
    const isStream = ["subscribe", "watch", "events"].includes(name);
    const startsStream = isStream && (kind === "ok" || kind.startsWith("cut"));
    if (!startsStream) await this.#delay(reply);
    if (kind === "silent") return;
    if (!isSent) return fail(kind === "down" ? "ECONNREFUSED" : "CERT_UNTRUSTED");
    if (kind === "reset") return fail("ECONNRESET");
    const { status, headers, body } = this.#responseOf(name, reply);
    const length = startsStream ? {} : { "content-length": String(body.length) };
    handler.onResponseStart(controller, status, { ...headers, ...length });
    if (kind !== "cut-empty") handler.onResponseData(controller, Buffer.from(body));
    if (startsStream) await this.#delay(reply);
    if (kind.startsWith("cut")) fail("ECONNRESET");
    else handler.onResponseEnd(controller);
  }

  #responseOf(name: string, reply: Reply) {
    const { kind } = reply;
    const error = errorOf(reply);
    if (error !== undefined) return { status: error.status, body: JSON.stringify(error) };
    if (/^\d+$/.test(kind)) return { status: Number(kind), body: "<h1>Proxy</h1>" };
    const headers = {
      "content-type": "multipart/related; boundary=b",
      etag: "e1",
      "x-key-version": "1",
      ...(kind === "replayed" && { "x-idempotent-replay": "true" }),
    };
    if (name === "dequeue" || name === "subscribe") {
      return { status: 200, headers, body: kind === "cut" ? pair : `${pair}--b--\r\n` };
    }
    if (name === "watch" || name === "events") {
      this.#events += 1;
      const data = JSON.stringify({ ...success, head_message_id: `m${this.#events}` });
      const body = `id: ${this.#events}\nevent: queue_watch\ndata: ${data}\n\n`;
      return { status: 200, headers, body };
    }
    return { status: 200, headers, body: JSON.stringify(this.#resultOf(name, reply)) };
  }

  /** A connection that is open from the start. `down`: it ends before the call has begun. */
  #webSocketTo(server: string): WebSocketTransport {
    const channel = {
      isDraining: false,
      advancedMs: () => -Infinity,
      cancel() {},
      grantCredit() {},
    };
    const call: NonNullable<WebSocketTransport["ready"]>["call"] = (packet, limits) => {
      const [name] = JSON.parse(`[${packet.text}]`);
      const reply = this.replyTo(server, `websocket ${name}${detailsOf(packet.text, [])}`);
      const exchange = new WebSocketCall(1, packet, limits, channel);
      void this.#delay(reply).then(() => {
        const { kind } = reply;
        const error = kind === "use_http" ? { error: kind } : errorOf(reply);
        if (kind === "down" || kind === "reset") exchange.lose(new Error(kind), kind === "reset");
        else if (error !== undefined) exchange.take([1, null, error]);
        else if (kind !== "silent") exchange.take([1, this.#resultOf(name, reply)]);
      });
      return exchange.outcome.promise;
    };
    return { isAnnounced: true, ready: { call } } as WebSocketTransport;
  }

  /** Leases last ten minutes, so that no renewal falls into a transcript. */
  #resultOf(name: string, { kind }: Reply) {
    const expires_at_unix = Math.ceil(this.#clock.wallMs() / 1_000) + 600;
    const state = name === "decide" ? "commit" : undefined;
    return {
      ...success,
      expires_at_unix,
      state,
      txn_id: this.#txnId,
      replayed: kind === "replayed",
    };
  }

  async #delay({ delayMs }: Reply): Promise<void> {
    if (delayMs > 0) await new Promise<void>((resolve) => this.#clock.schedule(delayMs, resolve));
  }
}

function nameOf({ socketPath, origin }: Endpoint): string {
  return socketPath === undefined ? new URL(origin).hostname : "owner";
}

function errorOf({ kind, hintSeconds }: Reply) {
  const status = errorEntry(kind)?.status;
  if (status === undefined) return undefined;
  return { error: kind, detail: "scripted", status, retry_after_seconds: hintSeconds };
}

function textOf(body: unknown): string {
  return String(body instanceof Uint8Array ? Buffer.from(body) : body);
}

/** How long a request waits, and whether it has a key by which a server knows it again. */
function detailsOf(body: unknown, headers: readonly string[]): string {
  const text = `${headers.join(" ")} ${textOf(body)}`;
  const wait = /"(?:block|wait)_seconds":(-?\d+)/.exec(text)?.[1];
  const waits = { "0": " wait=forever", "-1": " wait=none" }[wait ?? ""] ?? ` wait=${wait}`;
  const keyed = /idempotency.key|dedupe_key/.test(text) ? " keyed" : "";
  return (
    (wait === undefined ? "" : waits) + keyed + (/"rollback":true/.test(text) ? " rollback" : "")
  );
}
