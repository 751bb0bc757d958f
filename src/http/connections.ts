import type { Socket } from "node:net";
import type { SecureContext } from "node:tls";
import type { buildConnector, Pool } from "undici";
import { closedError } from "../api/carrier-call.ts";
import type { Credentials } from "../api/credentials.ts";
import { LockdConfigError } from "../api/errors.ts";
import { ownerPath } from "../api/owner-path.ts";
import { wirePath } from "../api/wire/protocol.ts";
import { pause, untilAborted } from "../host/pause.ts";
import type { Endpoint } from "./endpoints.ts";
import type { ExchangeFault, ExchangeLimits, RequestDispatcher } from "./exchange.ts";
import type { ResolvedHttpOptions } from "./http-options.ts";
import type { TlsConnector } from "./tls-connector.ts";
import { tlsRefusal } from "./tls-refusal.ts";
import { WireLink } from "./wire/wire-link.ts";

/** Connect timeout; after it the next endpoint is tried. */
const connectTimeoutMsMax = 10_000;

/**
 * Both behave alike. `undici` needs half the CPU per request, which suits programs; `node` saves a
 * command, which makes only one or two requests, a quarter of its startup time.
 */
export type HttpLibrary = "undici" | "node";

/** An idle connection is closed after this time, or after the server's keep-alive hint. */
const idleMsDefault = 4_000;
const idleMsMax = 300_000;

/** How long a failed call waits to learn whether its connection broke because we are refused. */
const explainMsMax = 2_000;

/** Connections to the endpoints, made when first needed and kept while they are used. */
export class Connections {
  readonly #options: ResolvedHttpOptions;
  readonly #connectTimeoutMs: number;
  readonly #secureContext: SecureContext | undefined;
  readonly #opened = new Map<string, Promise<RequestDispatcher>>();
  readonly #connectors = new Map<string, TlsConnector>();
  readonly #links = new Map<Endpoint, WireLink>();
  #isDestroyed = false;

  /** @throws LockdConfigError */
  constructor(options: ResolvedHttpOptions) {
    this.#options = options;
    this.#connectTimeoutMs = Math.min(options.httpTimeoutMs, connectTimeoutMsMax);
    this.#secureContext = options.credentials && secureContextOf(options.credentials);
  }

  /** The connections to an endpoint; loads the HTTP library on its first use. */
  to(endpoint: Endpoint): Promise<RequestDispatcher> {
    if (this.#isDestroyed) return Promise.reject(closedError());
    let opened = this.#opened.get(endpoint.url);
    if (opened === undefined) {
      opened = this.#options.httpLibrary === "node" ? this.#node(endpoint) : this.#pool(endpoint);
      this.#opened.set(endpoint.url, opened);
      // If the library failed to load, there is nothing to close later.
      opened.catch(() => this.#opened.delete(endpoint.url));
    }
    return opened;
  }

  /** What stands before the path of every request. */
  prefixAt({ basePath }: Endpoint): string {
    const { owner } = this.#options;
    return owner === undefined ? basePath : basePath + ownerPath(owner.writer);
  }

  /** The wire to an endpoint; undefined if this client uses only HTTP. */
  wireTo(endpoint: Endpoint): WireLink | undefined {
    let link = this.#links.get(endpoint);
    const { wire, clock, credentials, bundleAdvice } = this.#options;
    if (link !== undefined || wire === "never") return link;
    link = new WireLink({
      clock,
      isExpected: wire === "first",
      host: new URL(endpoint.origin).host,
      path: this.prefixAt(endpoint) + wirePath,
      connect: async () => (await this.#connector(endpoint))?.connect() ?? plainSocket(endpoint),
      refusalIn: (failure) => tlsRefusal(failure, credentials ?? bundleAdvice),
    });
    this.#links.set(endpoint, link);
    return link;
  }

  /** The fault with a `TlsRefusal` as its cause, if that is what lies behind it. */
  async explained(
    endpoint: Endpoint,
    fault: ExchangeFault,
    { clock, signal, limitMs = Infinity }: Pick<ExchangeLimits, "clock" | "signal" | "limitMs">,
  ): Promise<ExchangeFault> {
    const { credentials, bundleAdvice } = this.#options;
    const connector = this.#connectors.get(endpoint.url);
    const stated = tlsRefusal(fault.cause, credentials ?? bundleAdvice);
    // A handshake that failed has carried no request.
    if (stated !== undefined) return { ...fault, sent: false, cause: stated };
    if (connector === undefined || !fault.sent || fault.reason !== "connection") return fault;
    const over = new AbortController();
    const late = pause(clock, Math.min(explainMsMax, limitMs), over.signal).catch(() => {});
    const found = untilAborted(Promise.race([connector.refusal(), late]), signal);
    const cause = await found.finally(() => over.abort());
    return cause === undefined ? fault : { ...fault, sent: connector.wasAccepted, cause };
  }

  /** Lets running requests finish and closes everything. */
  async drain(): Promise<void> {
    await Promise.all([...this.#links.values()].map((link) => link.close()));
    // The calls that the wire has not taken go on over HTTP.
    await new Promise((resolve) => setImmediate(resolve));
    if (this.#isDestroyed) return;
    await Promise.all([...this.#opened.values()].map(async (opened) => (await opened).close()));
    await Promise.all([...this.#connectors.values()].map((connector) => connector.settled()));
  }

  async destroy(): Promise<void> {
    this.#isDestroyed = true;
    for (const link of this.#links.values()) link.destroy();
    await Promise.all([...this.#opened.values()].map(async (opened) => (await opened).destroy()));
    for (const connector of this.#connectors.values()) connector.destroy();
  }

  /** Undefined unless the endpoint is reached with mutual TLS. */
  async #connector(endpoint: Endpoint): Promise<TlsConnector | undefined> {
    const { credentials, clock } = this.#options;
    const secureContext = this.#secureContext;
    if (!credentials || !secureContext || !endpoint.origin.startsWith("https:")) return undefined;
    const { TlsConnector } = await import("./tls-connector.ts");
    const limits = { clock, connectTimeoutMs: this.#connectTimeoutMs };
    const connector =
      this.#connectors.get(endpoint.url) ??
      new TlsConnector({ endpoint, credentials, secureContext, ...limits });
    this.#connectors.set(endpoint.url, connector);
    return connector;
  }

  async #node(endpoint: Endpoint): Promise<RequestDispatcher> {
    const { NodeDispatcher } = await import("./node-dispatcher.ts");
    const connectTimeoutMs = this.#connectTimeoutMs;
    const connector = await this.#connector(endpoint);
    return NodeDispatcher.make({ endpoint, connector, connectTimeoutMs, idleMs: idleMsDefault });
  }

  async #pool(endpoint: Endpoint): Promise<RequestDispatcher> {
    const { default: PoolClass } = await import("undici/lib/dispatcher/pool.js");
    const connector = await this.#connector(endpoint);
    const pool: Pool = new PoolClass(endpoint.origin, {
      ...(connector === undefined ? {} : { connect: undiciConnect(connector) }),
      ...(endpoint.socketPath === undefined ? {} : { socketPath: endpoint.socketPath }),
      // A waiting acquire keeps its connection busy for as long as it waits: never cap them.
      connections: null,
      pipelining: 1,
      allowH2: false,
      connectTimeout: this.#connectTimeoutMs,
      // lockd applies its own timeouts; undici's are too coarse.
      headersTimeout: 0,
      bodyTimeout: 0,
      keepAliveTimeout: idleMsDefault,
      keepAliveMaxTimeout: idleMsMax,
    });
    // undici accepts an async iterable as a body, although its types do not say so.
    return pool as RequestDispatcher;
  }
}

/** A connection without a certificate of our own, which may still be connecting. */
function plainSocket({ socketPath, origin }: Endpoint): Socket {
  const net = process.getBuiltinModule("node:net");
  if (socketPath !== undefined) return net.connect(socketPath);
  const { protocol, hostname, port } = new URL(origin);
  const host = hostname.replace(/^\[|\]$/g, "");
  if (protocol === "http:") return net.connect({ host, port: Number(port || 80) });
  const name = net.isIP(host) === 0 ? { servername: host } : {};
  return process.getBuiltinModule("node:tls").connect({ host, port: Number(port || 443), ...name });
}

/** Its `ca` replaces the system's CAs. @throws LockdConfigError, as for a key that is too weak */
function secureContextOf({ tls, source }: Credentials): SecureContext {
  const { createSecureContext } = process.getBuiltinModule("node:tls");
  try {
    return createSecureContext({ ...tls, minVersion: "TLSv1.2" });
  } catch (cause) {
    const message = `bundle ${source} cannot be used: ${(cause as Error).message}`;
    throw new LockdConfigError("invalid_bundle", message, { cause });
  }
}

function undiciConnect(connector: TlsConnector): buildConnector.connector {
  return (_options, done) =>
    void connector.connect().then(
      (socket) => done(null, socket),
      (error: Error) => done(error, null),
    );
}
