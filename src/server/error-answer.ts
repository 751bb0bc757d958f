import { LockdApiError, LockdError } from "../api/errors.ts";
import { printJson } from "../api/json-text.ts";
import type { Exchange } from "./exchange.ts";

/** Only expected failures are answered in detail; the rest must not leak internals. */
export function isExpected(error: unknown): error is LockdError {
  return error instanceof LockdError;
}

/** The response for a failure; `headers` is a flat list of names and values. */
export function errorAnswer(error: unknown) {
  const body: Record<string, string | number> = {};
  const headers: string[] = [];
  if (!(error instanceof LockdApiError)) {
    Object.assign(body, { error: "internal_error", detail: "internal server error" });
    return { status: 500, body, headers };
  }
  body.error = error.code;
  if (error.detail !== "") body.detail = error.detail;
  if (present(error.leaderEndpoint)) body.leader_endpoint = error.leaderEndpoint ?? "";
  if (present(error.currentVersion)) body.current_version = error.currentVersion ?? 0;
  if (present(error.currentEtag)) body.current_etag = error.currentEtag ?? "";
  if (present(error.retryAfterMs)) {
    const seconds = Math.max(1, Math.ceil((error.retryAfterMs ?? 0) / 1000));
    body.retry_after_seconds = seconds;
    headers.push("Retry-After", String(seconds));
  }
  if (present(error.qrfState)) headers.push("X-Lockd-QRF-State", error.qrfState ?? "");
  return { status: error.status, body, headers };
}

/** Fields that are zero or empty are omitted. */
function present(value: string | number | undefined): boolean {
  return value !== undefined && value !== 0 && value !== "";
}

/** Answers a failure; a stream that has begun is cut instead. */
export function sendError(exchange: Exchange, error: unknown) {
  const answer = errorAnswer(error);
  // A failure that concerns a message carries that message's correlation id.
  if (isExpected(error) && error.correlationId !== undefined) {
    exchange.answeredId = error.correlationId;
  }
  if (exchange.response.headersSent) exchange.response.destroy();
  else exchange.json(answer.status, printJson(answer.body), answer.headers);
  return answer;
}
