import type { Pool } from "undici";
import type { Endpoint } from "./endpoints.ts";
import type { RequestDispatcher } from "./exchange.ts";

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

/** Connections to the endpoints, made when first needed and kept while they are used. */
export class Connections {
  readonly #library: HttpLibrary;
  readonly #connectTimeoutMs: number;
  readonly #opened = new Map<string, Promise<RequestDispatcher>>();

  constructor(options: { readonly httpLibrary: HttpLibrary; readonly httpTimeoutMs: number }) {
    this.#library = options.httpLibrary;
    this.#connectTimeoutMs = Math.min(options.httpTimeoutMs, connectTimeoutMsMax);
  }

  /** The connections to an endpoint; loads the HTTP library on its first use. */
  to(endpoint: Endpoint): Promise<RequestDispatcher> {
    let opened = this.#opened.get(endpoint.url);
    if (opened === undefined) {
      opened = this.#library === "node" ? this.#node(endpoint) : this.#pool(endpoint);
      this.#opened.set(endpoint.url, opened);
      // If the library failed to load, there is nothing to close later.
      opened.catch(() => this.#opened.delete(endpoint.url));
    }
    return opened;
  }

  /** Lets running requests finish and closes everything. */
  async drain(): Promise<void> {
    await Promise.all([...this.#opened.values()].map(async (opened) => (await opened).close()));
  }

  async destroy(): Promise<void> {
    await Promise.all([...this.#opened.values()].map(async (opened) => (await opened).destroy()));
  }

  async #node(endpoint: Endpoint): Promise<RequestDispatcher> {
    const { NodeDispatcher } = await import("./node-dispatcher.ts");
    const connectTimeoutMs = this.#connectTimeoutMs;
    return NodeDispatcher.make({ endpoint, connectTimeoutMs, idleMs: idleMsDefault });
  }

  async #pool(endpoint: Endpoint): Promise<RequestDispatcher> {
    const { default: PoolClass } = await import("undici/lib/dispatcher/pool.js");
    const pool: Pool = new PoolClass(endpoint.origin, {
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
