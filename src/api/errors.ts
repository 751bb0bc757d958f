import { type ErrorCode, errorEntry, errorRegistry } from "./error-registry.ts";
import { isSecret, withoutKeys } from "./secrets.ts";

/** Details that any lockd error may carry besides its code and message. */
export interface LockdErrorDetails {
  /** The operation that failed, such as `acquire` or `update`. */
  readonly operation?: string | undefined;
  readonly endpoint?: string | undefined;
  readonly correlationId?: string | undefined;
  /** True when the request may have taken effect. */
  readonly outcomeUnknown?: boolean | undefined;
  readonly cause?: unknown;
}

/**
 * Base of all expected failures. A broken invariant is never one of these: it is an
 * `AssertionError` and stops the node.
 */
export class LockdError extends Error {
  override readonly name: string = "LockdError";
  readonly code: string;
  readonly operation: string;
  readonly endpoint: string | undefined;
  readonly correlationId: string | undefined;
  readonly outcomeUnknown: boolean;
  /** Set by `enqueueMany`: how many of its first messages are known to be stored. */
  declare readonly enqueued?: number;

  static override readonly [Symbol.hasInstance] = isInstance;

  constructor(code: string, message: string, details: LockdErrorDetails = {}) {
    super(message, details.cause === undefined ? undefined : { cause: details.cause });
    this.code = code;
    this.operation = details.operation ?? "";
    this.endpoint = details.endpoint;
    this.correlationId = details.correlationId;
    this.outcomeUnknown = details.outcomeUnknown ?? false;
  }
}

/** The fields of an error response besides `error` and `detail`. */
export interface ApiErrorDetails extends LockdErrorDetails {
  readonly status?: number | undefined;
  readonly leaderEndpoint?: string | undefined;
  readonly currentVersion?: number | undefined;
  readonly currentEtag?: string | undefined;
  /** Milliseconds until a retry may succeed. Servers send whole seconds, rounded up. */
  readonly retryAfterMs?: number | undefined;
  readonly qrfState?: string | undefined;
  /** The raw body of a response that is not JSON, at most 64 KiB. */
  readonly body?: string | undefined;
}

/** An error response from a server, or from the engine in this process. */
export class LockdApiError extends LockdError {
  override readonly name: string = "LockdApiError";
  readonly status: number;
  readonly detail: string;
  readonly leaderEndpoint: string | undefined;
  readonly currentVersion: number | undefined;
  readonly currentEtag: string | undefined;
  readonly retryAfterMs: number | undefined;
  readonly qrfState: string | undefined;
  readonly body: string | undefined;

  constructor(code: string, detail: string, details: ApiErrorDetails = {}) {
    super(code, detail === "" ? code : `${code}: ${detail}`, details);
    this.status = details.status ?? errorEntry(code)?.status ?? 500;
    this.detail = detail;
    this.leaderEndpoint = details.leaderEndpoint;
    this.currentVersion = details.currentVersion;
    this.currentEtag = details.currentEtag;
    this.retryAfterMs = details.retryAfterMs;
    this.qrfState = details.qrfState;
    this.body = details.body;
  }
}

/** `already_exists`: create-only acquire of a key that exists. */
export class AlreadyExistsError extends LockdApiError {
  override readonly name = "AlreadyExistsError";
}

/** A compare-and-swap or checksum condition did not hold. */
export class ConflictError extends LockdApiError {
  override readonly name = "ConflictError";
}

/** The lease is gone: `lease_required`, `lease_expired`, `fencing_mismatch`. */
export class LeaseLostError extends LockdApiError {
  override readonly name = "LeaseLostError";
  /** True when changes staged by this session were lost with it. */
  readonly staged: boolean;

  constructor(
    code: string,
    detail: string,
    details: ApiErrorDetails & { staged?: boolean | undefined } = {},
  ) {
    super(code, detail, details);
    this.staged = details.staged ?? false;
  }
}

/** Any other response with the status 403, such as a missing right. */
export class ForbiddenError extends LockdApiError {
  override readonly name = "ForbiddenError";
}

/** `node_passive`: the server is a standby, and another one owns the store. */
export class NodePassiveError extends LockdApiError {
  override readonly name = "NodePassiveError";
}

/** The server is overloaded: any response with the status 429. */
export class ThrottledError extends LockdApiError {
  override readonly name = "ThrottledError";
}

const conflictCodes = new Set([
  "etag_mismatch",
  "version_conflict",
  "expected_bytes_mismatch",
  "expected_sha256_mismatch",
  "namespace_config_conflict",
]);

const leaseLostCodes = new Set(["lease_required", "lease_expired", "fencing_mismatch"]);

/**
 * Creates the error of the right class for any code, including unknown ones from a server.
 *
 * @example throw apiErrorOf("waiting", "orders/1 is held by web-7", { retryAfterMs: 3000 });
 */
export function apiErrorOf(
  code: string,
  detail: string,
  details: ApiErrorDetails & { staged?: boolean | undefined } = {},
): LockdApiError {
  const status = details.status ?? errorEntry(code)?.status ?? 500;
  if (code === "already_exists") return new AlreadyExistsError(code, detail, details);
  if (conflictCodes.has(code)) return new ConflictError(code, detail, details);
  if (leaseLostCodes.has(code)) return new LeaseLostError(code, detail, details);
  if (code === "node_passive") return new NodePassiveError(code, detail, details);
  if (status === 429) return new ThrottledError(code, detail, details);
  if (status === 403) return new ForbiddenError(code, detail, details);
  return new LockdApiError(code, detail, details);
}

/** Like {@link apiErrorOf}, for the codes that this version of lockd knows. */
export function failure(
  code: ErrorCode,
  detail: string,
  details: ApiErrorDetails & { staged?: boolean | undefined } = {},
): LockdApiError {
  return apiErrorOf(code, detail, { status: errorRegistry[code].status, ...details });
}

/** No endpoint gave a usable response. */
export class LockdTransportError extends LockdError {
  override readonly name = "LockdTransportError";
  readonly endpoints: readonly string[];
  readonly fatal: boolean;

  constructor(
    code: "transport" | "tls_fatal" | "truncated",
    message: string,
    details: LockdErrorDetails & {
      endpoints?: readonly string[] | undefined;
      fatal?: boolean | undefined;
    } = {},
  ) {
    super(code, message, details);
    this.endpoints = details.endpoints ?? [];
    this.fatal = details.fatal ?? code === "tls_fatal";
  }
}

/** A client-side timeout. */
export class LockdTimeoutError extends LockdError {
  override readonly name = "LockdTimeoutError";
}

/** An option or argument is invalid; no request was made. */
export class LockdConfigError extends LockdError {
  override readonly name = "LockdConfigError";

  /** Its message quotes settings, and a program may log it whole. */
  constructor(code: string, message: string, details?: LockdErrorDetails) {
    super(code, withoutKeys(message), details);
  }
}

/** Errors quote paths and addresses, so a secret is refused as one. @throws invalid_option */
export function refuseSecret(value: string, expected = "the path of a file"): void {
  if (!isSecret(value)) return;
  const problem = `a secret, such as the content of a bundle, was given in place of ${expected}`;
  throw new LockdConfigError("invalid_option", problem);
}

/** `load` was called on a key without state. */
export class StateNotFoundError extends LockdError {
  override readonly name = "StateNotFoundError";
}

/** A method was called on a session that was already released. */
export class SessionClosedError extends LockdError {
  override readonly name = "SessionClosedError";
}

/** The abort reason of a session's signal when its server announces a shutdown. */
export class ServerDrainingError extends LockdError {
  override readonly name = "ServerDrainingError";
}

/** A response that violates the protocol. */
export class LockdProtocolError extends LockdError {
  override readonly name = "LockdProtocolError";
}

/** LQL text that does not parse; no request was made. */
export class LqlSyntaxError extends LockdError {
  override readonly name = "LqlSyntaxError";
  /** Offset in the text, in UTF-16 code units from 0. */
  readonly position: number;

  constructor(message: string, details: LockdErrorDetails & { readonly position: number }) {
    super("invalid_lql", message, details);
    this.position = details.position;
  }
}

/** The message was already settled in a different way, such as a nack after an ack. */
export class MessageSettledError extends LockdError {
  override readonly name = "MessageSettledError";
}

/**
 * Implements `instanceof`. A process may load several copies of this module (hot reload, a bundle
 * beside node_modules), so errors from another copy are recognised by their `name`.
 */
function isInstance(this: { readonly prototype: object }, value: unknown): boolean {
  const derives = Function.prototype[Symbol.hasInstance].bind(this);
  if (derives(value)) return true;
  // The reason of an abort may have got `outcomeUnknown` too.
  if (!(value instanceof Error && "outcomeUnknown" in value && "operation" in value)) return false;
  const { prototype } = classes[value.name] ?? LockdError;
  return this.prototype === prototype || derives(prototype);
}

/** The error classes by `name`. */
const classes: Readonly<Record<string, { readonly prototype: LockdError }>> = {
  LockdApiError,
  AlreadyExistsError,
  ConflictError,
  LeaseLostError,
  ForbiddenError,
  NodePassiveError,
  ThrottledError,
  LockdTransportError,
  LockdTimeoutError,
  LockdConfigError,
  StateNotFoundError,
  SessionClosedError,
  ServerDrainingError,
  LockdProtocolError,
  LqlSyntaxError,
  MessageSettledError,
};
