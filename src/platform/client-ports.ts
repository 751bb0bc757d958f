import type { TraceContextSource } from "./trace-context.ts";

/** The clock that a client needs; every engine clock satisfies it. */
export interface ClientClock {
  /** Wall time in milliseconds since the epoch; used for dates only. */
  wallMs(): number;
  /** Elapsed milliseconds, sleep of the machine included; used for every limit and pause. */
  monotonicMs(): number;
  /** Calls `run` once; never keeps a process alive by itself. */
  schedule(delayMs: number, run: () => void): { cancel(): void };
  /** Milliseconds this thread has spent working rather than idle; absent if not measured. */
  busyMs?(): number;
  /** Set by `lockd/testing`: a store in memory follows this clock, and no wait keeps Node alive. */
  readonly isManual?: boolean;
}

/** Randomness of the client: order of endpoints, jitter. */
export interface ClientRandom {
  /** Uniform in [0, 1). */
  fraction(): number;
}

/** Seeded anew in every process, so that clients do not move in step. */
export const systemClientRandom: ClientRandom = { fraction: Math.random };

/** Options shared by sessions and the HTTP client. */
export interface CommonOptions {
  /** Retries after a failure; negative: unlimited. Default 5, and for a holder's calls 5 s. */
  failureRetries?: number | undefined;
  /**
   * Timeout in milliseconds for closing and for automatic releases. Default 5000; for releases
   * with several endpoints or a shared log 20 000, which outlasts a takeover.
   */
  closeTimeoutMs?: number | undefined;
  /** Timeout in milliseconds of one keepalive, capped at `closeTimeoutMs`. Default 5000. */
  keepAliveTimeoutMs?: number | undefined;
  /** For tests: time and randomness. */
  clock?: ClientClock | undefined;
  random?: ClientRandom | undefined;
}

export const wireUses = ["announced", "first", "never"] as const;

export type WireUse = (typeof wireUses)[number];

/** How to reach servers. */
export interface ServerOptions {
  /** Server addresses, comma-separated or as an array; required to connect over HTTP. */
  endpoints?: string | readonly string[] | undefined;
  /** Try the endpoints in random order for each request. Default true. */
  shuffle?: boolean | undefined;
  /** Use plain HTTP for endpoints without a scheme, and no bundle. Default false. */
  disableMtls?: boolean | undefined;
  /**
   * When calls travel over a WebSocket in place of HTTP. `announced`, the default: once the server
   * has said that it has one, and for streams. `first`: from the first call on. `never`.
   */
  wire?: WireUse | undefined;
  /**
   * Milliseconds for which a server may be silent on a request. Default 15000; for most calls on
   * keys 3000 with several endpoints.
   */
  httpTimeoutMs?: number | undefined;
  /**
   * Supplies the W3C trace context of requests. Default: the active OpenTelemetry context, if the
   * application has registered OpenTelemetry.
   */
  traceContext?: TraceContextSource | undefined;
}

/** Options with all defaults applied. */
export type Complete<Options> = {
  readonly [Name in keyof Options]-?: Exclude<Options[Name], undefined>;
};
