/** The port through which metrics and tracing see each request. */

/** A request as metrics and tracing see it. */
export interface ObservedRequest {
  /** The name of its endpoint; `unknown` if there is none. */
  readonly operation: string;
  readonly method: string;
  /** Without the query. */
  readonly path: string;
  /** True for the periodic calls between servers. */
  readonly routine: boolean;
  readonly headers: Readonly<Record<string, string | readonly string[] | undefined>>;
  readonly correlationId: string;
  /** True over mutual TLS, where every request has an identity and its rights are checked. */
  readonly hasIdentity: boolean;
  /** The response status so far. */
  status(): number;
}

/** Middleware for metrics and tracing; absent if neither is enabled. */
export interface RequestObserver {
  /** Wraps the whole request, including any error response; `run` never rejects. */
  request(request: ObservedRequest, run: () => Promise<void>): Promise<void>;
  /** Wraps the route's handler and rethrows its errors. */
  operation(request: ObservedRequest, run: () => Promise<void>): Promise<void>;
}
