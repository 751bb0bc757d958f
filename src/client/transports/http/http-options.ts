import type { Credentials } from "../../../api/credentials.ts";
import { type LockdApiError, LockdConfigError } from "../../../api/errors.ts";
import type { AcquireBackoff } from "../../../api/transport-call.ts";
import {
  type CommonOptions,
  type Complete,
  type ServerOptions,
  wireUses,
} from "../../../platform/client-ports.ts";
import {
  type ResolvedCommonOptions,
  resolveCommonOptions,
  timeLimit,
} from "../../calls/common-options.ts";
import { type Endpoint, parseEndpoints, socketEndpoint } from "./endpoints.ts";

/** How long a server may be silent on a request when there is only one endpoint. */
const httpTimeoutMsDefault = 15_000;

/** The same with several endpoints, where the next one may respond sooner than a slow one. */
const httpTimeoutMsSeveral = 3_000;

/**
 * Both behave alike. `undici` needs half the CPU per request, which suits programs; `node` saves a
 * command, which makes only one or two requests, a quarter of its startup time.
 */
export type HttpLibrary = "undici" | "node";

/** The one server process that calls are meant for: the owner that a shared log names. */
export interface NamedOwner {
  readonly writer: string;
  /** Called while the owner is silent; true ends the open calls. Never rejects. */
  readonly isReplaced: () => Promise<boolean>;
}

/** Selects the retry rule for commands, which outlasts the restart of a server. */
interface CommandRetries {
  /** The user gave `--retries`: timeouts are retried too, and a waiting acquire uses up retries. */
  readonly isAsked: boolean;
  readonly onRetry?: ((error: unknown, retry: number, pauseMs: number) => void) | undefined;
}

/** Everything but the endpoints has a default. */
export interface HttpLockdOptions extends CommonOptions, ServerOptions {
  /** Path of a unix socket, used literally, in place of endpoints. */
  readonly socketPath?: string | undefined;
  /** For mutual TLS with `https://` endpoints; without them the system's CAs are trusted. */
  readonly credentials?: Credentials | undefined;
  /** What to tell a user without credentials when the server turns out to need them. */
  readonly bundleAdvice?: string | undefined;
  /** Is told when changed certificate files cannot be used. */
  readonly logger?: { warn(event: string, fields: { error: string }): void } | undefined;
  /** With it, the client renews an enrolled bundle, and reports a certificate that expires soon. */
  readonly onExpiring?: ((message: string) => void) | undefined;
  /** The HTTP library; default `undici`. Both behave alike and differ only in cost. */
  readonly httpLibrary?: HttpLibrary | undefined;
  /** Pauses of a waiting acquire. */
  readonly backoff?: Partial<AcquireBackoff> | undefined;
  /** Called with an endpoint whose response announces its shutdown. */
  readonly onDraining?: ((endpoint: string) => void) | undefined;
  /** Called before an acquire repeats a refused request, with the time it will have waited by then. */
  readonly onRefusal?: ((refusal: LockdApiError, waitedMs: number) => void) | undefined;
  /** Any other server at the endpoint, and this one once it is passive, counts as unreachable. */
  readonly owner?: NamedOwner | undefined;
  /** For calls between servers, which go on while they are upgraded one by one. */
  readonly acceptsAnyVersion?: boolean | undefined;
  /** Set by the command line. */
  readonly commandRetries?: CommandRetries | undefined;
}

/** The options, validated and with defaults applied. */
export interface ResolvedHttpOptions
  extends ResolvedCommonOptions,
    Complete<
      Pick<HttpLockdOptions, "shuffle" | "wire" | "httpLibrary" | "httpTimeoutMs" | "bundleAdvice">
    >,
    Pick<
      HttpLockdOptions,
      | "acceptsAnyVersion"
      | "onDraining"
      | "onRefusal"
      | "traceContext"
      | "credentials"
      | "owner"
      | "commandRetries"
      | "logger"
      | "onExpiring"
    > {
  readonly endpoints: readonly Endpoint[];
  /** `httpTimeoutMs`, but with the default of a single endpoint; see `Operation.timeout`. */
  readonly fullTimeoutMs: number;
  /** The server was found through its store. After a failure `StoreCaller` chooses a new route. */
  readonly isStoreOwner: boolean;
}

/** @throws LockdConfigError for values that make no sense */
export function resolveHttpOptions(options: HttpLockdOptions): ResolvedHttpOptions {
  const endpoints =
    options.socketPath === undefined
      ? parseEndpoints(options.endpoints ?? "", { disableMtls: options.disableMtls })
      : [socketEndpoint(options.socketPath)];
  const several = endpoints.length > 1 ? httpTimeoutMsSeveral : httpTimeoutMsDefault;
  const common = resolveCommonOptions(options);
  if (!Number.isInteger(common.failureRetries)) {
    throw new LockdConfigError("invalid_option", "failureRetries must be an integer");
  }
  const { wire = "announced" } = options;
  if (!wireUses.includes(wire)) {
    throw new LockdConfigError("invalid_option", `wire must be one of ${wireUses.join(", ")}`);
  }
  return {
    ...common,
    endpoints,
    isStoreOwner: options.socketPath !== undefined || options.owner !== undefined,
    credentials: options.credentials,
    bundleAdvice: options.bundleAdvice ?? "a server with mutual TLS needs bundlePath or bundlePem",
    shuffle: options.shuffle ?? true,
    httpLibrary: options.httpLibrary ?? "undici",
    wire,
    httpTimeoutMs: timeLimit(options, "httpTimeoutMs") ?? several,
    fullTimeoutMs: options.httpTimeoutMs ?? httpTimeoutMsDefault,
    backoff: { ...common.backoff, ...options.backoff },
    acceptsAnyVersion: options.acceptsAnyVersion,
    onDraining: options.onDraining,
    onRefusal: options.onRefusal,
    logger: options.logger,
    onExpiring: options.onExpiring,
    owner: options.owner,
    commandRetries: options.commandRetries,
    traceContext: options.traceContext,
  };
}
