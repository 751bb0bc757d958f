/** Turns a failure to get any response into the error that callers see. */
import { LockdTimeoutError, LockdTransportError } from "../../../api/errors.ts";
import type { ExchangeFault } from "./exchange.ts";
import { TlsRefusal } from "./tls-refusal.ts";

/** TLS error codes for a peer that does not speak TLS. */
const noTls =
  /^(ERR_SSL_WRONG_VERSION_NUMBER|ERR_SSL_HTTP_REQUEST|ERR_SSL_PACKET_LENGTH_TOO_LONG)$/;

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

/** A connection guard closes without a word, and so does a proxy whose server is down. */
const turnedAway =
  "closed before the TLS handshake: the server is going down, or it blocks this address for some " +
  "minutes after failed handshakes";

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
  if (isAnsweredWithoutTls(cause)) {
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
    return reasonText(cause.errors.at(-1));
  }
  return cause instanceof Error && cause.message !== "" ? cause.message : "no reason given";
}
