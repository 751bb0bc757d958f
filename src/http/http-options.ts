import {
  type AcquireBackoff,
  acquireBackoffDefault,
  closeTimeoutMsDefault,
  failureRetriesDefault,
  keepAliveTimeoutMsDefault,
} from "../api/carrier-call.ts";
import { LockdConfigError } from "../api/errors.ts";
import {
  type CommonOptions,
  type Complete,
  type ServerOptions,
  systemClientRandom,
} from "../host/client-ports.ts";
import { SystemClock } from "../host/clock.ts";
import type { HttpLibrary } from "./connections.ts";
import { type Endpoint, parseEndpoints, socketEndpoint } from "./endpoints.ts";

/** Timeout of one attempt of an ordinary request when there is only one endpoint. */
const httpTimeoutMsDefault = 15_000;

/** The same with several endpoints: the next one may answer sooner than a slow one. */
const httpTimeoutMsSeveral = 3_000;

/** Everything but the endpoints has a default. */
export interface HttpLockdOptions extends CommonOptions, ServerOptions {
  /** Path of a unix socket, taken as it is, in place of endpoints. */
  readonly socketPath?: string | undefined;
  /** The HTTP library; default `undici`. Both behave alike and differ only in cost. */
  readonly httpLibrary?: HttpLibrary | undefined;
  /** Pauses of a waiting acquire. */
  readonly backoff?: Partial<AcquireBackoff> | undefined;
  /** Called with an endpoint whose answer announces its shutdown. */
  readonly onDraining?: ((endpoint: string) => void) | undefined;
}

/** The options, validated and with defaults applied. */
export interface ResolvedHttpOptions
  extends Complete<
      CommonOptions & Pick<HttpLockdOptions, "shuffle" | "httpLibrary" | "httpTimeoutMs">
    >,
    Pick<HttpLockdOptions, "onDraining" | "traceContext"> {
  readonly endpoints: readonly Endpoint[];
  readonly backoff: AcquireBackoff;
}

/** @throws LockdConfigError for values that make no sense */
export function resolveHttpOptions(options: HttpLockdOptions): ResolvedHttpOptions {
  const endpoints =
    options.socketPath === undefined
      ? parseEndpoints(options.endpoints ?? "", options)
      : [socketEndpoint(options.socketPath)];
  const several = endpoints.length > 1 ? httpTimeoutMsSeveral : httpTimeoutMsDefault;
  const closeTimeoutMs = positive("closeTimeoutMs", options.closeTimeoutMs, closeTimeoutMsDefault);
  const keepAlive = positive(
    "keepAliveTimeoutMs",
    options.keepAliveTimeoutMs,
    keepAliveTimeoutMsDefault,
  );
  const failureRetries = options.failureRetries ?? failureRetriesDefault;
  if (!Number.isInteger(failureRetries)) {
    throw new LockdConfigError("invalid_option", "failureRetries must be an integer");
  }
  return {
    endpoints,
    shuffle: options.shuffle ?? true,
    httpLibrary: options.httpLibrary ?? "undici",
    httpTimeoutMs: positive("httpTimeoutMs", options.httpTimeoutMs, several),
    keepAliveTimeoutMs: Math.min(keepAlive, closeTimeoutMs),
    closeTimeoutMs,
    failureRetries,
    backoff: { ...acquireBackoffDefault, failureRetries, ...options.backoff },
    clock: options.clock ?? new SystemClock(),
    random: options.random ?? systemClientRandom,
    onDraining: options.onDraining,
    traceContext: options.traceContext,
  };
}

function positive(name: string, value: number | undefined, fallback: number): number {
  if (value === undefined) return fallback;
  if (value > 0) return value;
  throw new LockdConfigError("invalid_option", `${name} must be more than 0 milliseconds`);
}
