/** Classifies a failed attempt at a server for the retry policy, and words the caller's error. */

import { ownerPath } from "../../../api/endpoints.ts";
import {
  failure,
  type LockdApiError,
  LockdProtocolError,
  LockdTimeoutError,
  LockdTransportError,
  NodePassiveError,
} from "../../../api/errors.ts";
import type { TransportCall } from "../../../api/transport-call.ts";
import {
  type AttemptFailure,
  type AttemptSummary,
  effectOf,
  isGatewayFailure,
} from "../../retry/failures.ts";
import type { EndpointStatus } from "../../retry/server-call.ts";
import { type AttemptResult, type TransportFault, unsentFault } from "../attempt.ts";
import type { NamedOwner } from "./http-options.ts";
import type { OutgoingCall } from "./outgoing-call.ts";
import { errorOfResponse } from "./response-error.ts";
import { WrongServer } from "./server-version.ts";
import { TlsRefusal } from "./tls-refusal.ts";

/** `result` is a fault, or a response with an error status. */
export function failureOf(
  result: AttemptResult,
  endpoint: string,
  { operation, onlyStages }: OutgoingCall,
  { correlationId }: TransportCall,
): AttemptFailure {
  if ("kind" in result && result.cause instanceof WrongServer) {
    const { code, message } = result.cause;
    const toError = ({ outcomeUnknown }: Pick<AttemptSummary, "outcomeUnknown">) => {
      const details = { operation, endpoint, correlationId, outcomeUnknown };
      if (code === "protocol") return new LockdProtocolError(code, message, details);
      return failure(code, message, details);
    };
    const serverError = code === "protocol" ? undefined : failure(code, message);
    return { kind: "response", effect: "not-sent", serverError, toError };
  }
  if ("kind" in result) {
    return {
      kind: result.cause instanceof TlsRefusal ? "tls-refusal" : "no-response",
      effect: result.sent ? "unknown" : "not-sent",
      toError: (summary) => errorOfFault(result, { ...summary, operation, correlationId }),
    };
  }
  const serverError = serverErrorIn(result);
  return {
    kind: "response",
    effect: result.isOfProbe ? "not-sent" : effectOf(serverError, onlyStages),
    serverError,
    toError: ({ outcomeUnknown }) =>
      errorOfResponse(result, { operation, endpoint, correlationId, outcomeUnknown }),
  };
}

/** The error of a call whose time has run out before an attempt, perhaps behind other calls. */
export function timeoutInClient(
  reason: "no-time-left" | "not-admitted",
  { operation }: OutgoingCall,
  { correlationId }: TransportCall,
  { outcomeUnknown }: Pick<AttemptSummary, "outcomeUnknown">,
): LockdTimeoutError {
  const details = { operation, endpoints: [], outcomeUnknown, correlationId };
  const message =
    reason === "no-time-left"
      ? `no time left for ${operation}`
      : `${operation} timed out in the client, while earlier calls waited for the server`;
  return new LockdTimeoutError("timeout", message, details);
}

/** True if the server says that the key is held, or that the queue has no message. */
export function saysToWait(result: AttemptResult): boolean {
  if ("kind" in result || result.status !== 409) return false;
  return errorOfResponse(result, {}).code === "waiting";
}

export function endpointStatusOf(result: AttemptResult): EndpointStatus {
  // Like a standby, such a server responds, but comes after those that serve.
  if ("kind" in result && result.cause instanceof WrongServer) return "passive";
  const error = serverErrorIn(result);
  if ("kind" in result || isGatewayFailure(error)) return "failed";
  return error?.code === "node_passive" ? "passive" : "serving";
}

/** What the result of a probe says against sending the call, of which nothing has been sent. */
export function refusalIn(probed: AttemptResult): AttemptResult | undefined {
  if ("kind" in probed) return { ...probed, sent: false };
  const error = serverErrorIn(probed);
  if (error?.code === "node_passive") return probed;
  return isGatewayFailure(error) ? unsentFault(error) : undefined;
}

/**
 * Turns a response into a fault if it is from another server, or from the owner after it has lost
 * the store; the cause is then a `NodePassiveError`. Nothing was done in either case.
 */
export function notTheOwner(
  result: AttemptResult,
  { writer }: NamedOwner,
): TransportFault | undefined {
  if ("kind" in result || (result.status !== 404 && result.status !== 503)) return undefined;
  const error = errorOfResponse(result, {});
  const isOther = error.code === "http_404" || error.detail.includes(ownerPath(writer));
  if (isOther) return unsentFault(new Error("another server responds at this address"));
  return error instanceof NodePassiveError ? unsentFault(error) : undefined;
}

/** The error in a response with a status from 500 up. */
function serverErrorIn(result: AttemptResult): LockdApiError | undefined {
  return "kind" in result || result.status < 500 ? undefined : errorOfResponse(result, {});
}

/** TLS error codes for a peer that does not speak TLS. */
const noTls =
  /^(ERR_SSL_WRONG_VERSION_NUMBER|ERR_SSL_HTTP_REQUEST|ERR_SSL_PACKET_LENGTH_TOO_LONG)$/;

/** True if the peer does not speak TLS, such as a plain HTTP server. */
function isPeerWithoutTls(cause: unknown): boolean {
  return hasCode(cause, (code, message) => {
    return noTls.test(code) || (code === "EPROTO" && message.includes("wrong version"));
  });
}

/** Tests an error and its chain of causes. */
function hasCode(cause: unknown, test: (code: string, message: string) => boolean): boolean {
  if (!(cause instanceof Error)) return false;
  const code = "code" in cause ? String(cause.code) : "";
  return test(code, cause.message) || hasCode(cause.cause, test);
}

/**
 * A connection guard closes the socket without a response, and so does a proxy whose server is
 * down.
 */
const turnedAway =
  "closed before the TLS handshake: the server is going down, or it blocks this address for some " +
  "minutes after failed handshakes";

interface FailedCallInfo extends AttemptSummary {
  readonly operation: string;
  readonly correlationId: string | undefined;
}

function errorOfFault(
  fault: TransportFault,
  { operation, endpoints, outcomeUnknown, correlationId }: FailedCallInfo,
): LockdTransportError | LockdTimeoutError {
  const { cause } = fault;
  const endpoint = endpoints.at(-1);
  const details = { operation, endpoints, outcomeUnknown, cause, endpoint, correlationId };
  const at = `${operation} at ${endpoint}`;
  const reason = reasonText(cause);
  if (cause instanceof TlsRefusal) {
    const message = `no TLS connection to ${endpoint}: ${reason}`;
    return new LockdTransportError("tls_fatal", message, details);
  }
  if (fault.reason === "time") {
    return new LockdTimeoutError("timeout", `${at}: ${reason}`, details);
  }
  if (!fault.sent && endpoints.length > 1) {
    const message = `all endpoints unreachable: ${endpoints.join(", ")} (${reason})`;
    return new LockdTransportError("transport", message, details);
  }
  const what = fault.sent ? "the connection broke" : "no connection";
  if (isPeerWithoutTls(cause)) {
    const plain = endpoint?.replace(/^https/, "http");
    const why = `the server there does not use TLS; for plain HTTP write ${plain}`;
    const fatal = endpoints.length === 1;
    return new LockdTransportError("transport", `${at}: ${what} (${why})`, { ...details, fatal });
  }
  const isTurnedAway =
    !fault.sent &&
    endpoint?.startsWith("https:") &&
    hasCode(cause, (code) => code === "ECONNRESET");
  const why = isTurnedAway ? turnedAway : reason;
  const code = fault.reason === "truncated" ? "truncated" : "transport";
  return new LockdTransportError(code, `${at}: ${what} (${why})`, details);
}

/** The message of a failure. The AggregateError of a dual-stack connect has none, so unwrap it. */
function reasonText(cause: unknown): string {
  if (cause instanceof AggregateError && cause.errors.length > 0) {
    // A machine without an IPv6 route always fails at that address, which explains nothing.
    const tried = cause.errors.findLast((error) => !/ENETUNREACH|EADDRNOTAVAIL/.test(error?.code));
    return reasonText(tried ?? cause.errors.at(-1));
  }
  return cause instanceof Error && cause.message !== "" ? cause.message : "no reason given";
}
