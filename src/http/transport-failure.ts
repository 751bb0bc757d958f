/** Turns a failure to get any response into the error that callers see. */
import { LockdTimeoutError, LockdTransportError } from "../api/errors.ts";
import type { ExchangeFault } from "./exchange.ts";

/** Certificate errors, which neither a retry nor another endpoint can fix. */
const fatalCodes = new Set([
  "CERT_CHAIN_TOO_LONG",
  "CERT_HAS_EXPIRED",
  "CERT_NOT_YET_VALID",
  "CERT_REJECTED",
  "CERT_REVOKED",
  "CERT_SIGNATURE_FAILURE",
  "CERT_UNTRUSTED",
  "DEPTH_ZERO_SELF_SIGNED_CERT",
  "ERR_TLS_CERT_ALTNAME_INVALID",
  "HOSTNAME_MISMATCH",
  "INVALID_CA",
  "INVALID_PURPOSE",
  "PATH_LENGTH_EXCEEDED",
  "SELF_SIGNED_CERT_IN_CHAIN",
  "UNABLE_TO_GET_ISSUER_CERT",
  "UNABLE_TO_GET_ISSUER_CERT_LOCALLY",
  "UNABLE_TO_VERIFY_LEAF_SIGNATURE",
]);

/** The other side's alerts about our certificate. */
const fatalAlert = /^ERR_SSL_.*ALERT_.*(CERTIFICATE|UNKNOWN_CA|ACCESS_DENIED|HANDSHAKE_FAILURE)/;

/** TLS error codes for a peer that does not speak TLS. */
const noTls =
  /^(ERR_SSL_WRONG_VERSION_NUMBER|ERR_SSL_HTTP_REQUEST|ERR_SSL_PACKET_LENGTH_TOO_LONG)$/;

/** True when `cause` says that a certificate was refused, by us or by the server. */
export function isFatalTlsFailure(cause: unknown): boolean {
  return hasCode(cause, (code) => fatalCodes.has(code) || fatalAlert.test(code));
}

/** True if the peer does not speak TLS, such as a plain HTTP server. */
function isAnsweredWithoutTls(cause: unknown): boolean {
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

/** The attempts that a call made. */
interface Tried {
  readonly operation: string;
  readonly endpoints: readonly string[];
  readonly outcomeUnknown: boolean;
  readonly correlationId: string | undefined;
}

/** `fault` is undefined if the call timed out before its first attempt. */
export function transportFailure(
  { operation, endpoints, outcomeUnknown, correlationId }: Tried,
  fault: ExchangeFault | undefined,
): LockdTransportError | LockdTimeoutError {
  const cause = fault?.cause;
  const endpoint = endpoints.at(-1);
  const details = { operation, endpoints, outcomeUnknown, cause, endpoint, correlationId };
  if (fault === undefined) {
    return new LockdTimeoutError("timeout", `no time left for ${operation}`, details);
  }
  const at = `${operation} at ${endpoint}`;
  const reason = reasonText(cause);
  if (isFatalTlsFailure(cause)) {
    const message = `TLS of ${endpoint} was refused: ${reason}`;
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
  const plain = endpoint?.replace(/^https/, "http");
  const why = isAnsweredWithoutTls(cause)
    ? `the server there does not use TLS; for plain HTTP write ${plain}`
    : reason;
  const code = fault.reason === "truncated" ? "truncated" : "transport";
  return new LockdTransportError(code, `${at}: ${what} (${why})`, details);
}

/** The message of a failure. The AggregateError of a dual-stack connect has none, so unwrap it. */
function reasonText(cause: unknown): string {
  if (cause instanceof AggregateError && cause.errors.length > 0) {
    return reasonText(cause.errors.at(-1));
  }
  return cause instanceof Error && cause.message !== "" ? cause.message : "no reason given";
}
