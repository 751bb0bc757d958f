import { LockdApiError, LockdError } from "../api/errors.ts";
import { printJson } from "../api/json-text.ts";
import type { Exchange } from "./exchange.ts";

/** The response for a failure. Only API errors give details; others must not leak internals. */
export function errorAnswer(error: unknown) {
  const body: Record<string, string | number> = {};
  const headers: string[] = [];
  if (!(error instanceof LockdApiError)) {
    Object.assign(body, { error: "internal_error", detail: "internal server error" });
    return { status: 500, body, headers };
  }
  body.error = error.code;
  // Fields that are zero or empty are omitted.
  if (error.detail) body.detail = error.detail;
  if (error.leaderEndpoint) body.leader_endpoint = error.leaderEndpoint;
  if (error.currentVersion) body.current_version = error.currentVersion;
  if (error.currentEtag) body.current_etag = error.currentEtag;
  if (error.retryAfterMs || error.code === "node_passive") {
    const seconds = Math.max(1, Math.ceil((error.retryAfterMs ?? 0) / 1000));
    body.retry_after_seconds = seconds;
    headers.push("Retry-After", String(seconds));
  }
  if (error.qrfState) headers.push("X-Lockd-QRF-State", error.qrfState);
  return { status: error.status, body, headers };
}

/** Answers a failure; a stream that has begun is cut instead. */
export function sendError(exchange: Exchange, error: unknown): void {
  const answer = errorAnswer(error);
  // A failure that concerns a message carries that message's correlation id.
  if (error instanceof LockdError && error.correlationId !== undefined) {
    exchange.answeredId = error.correlationId;
  }
  if (exchange.response.headersSent) exchange.breakOff();
  else exchange.json(answer.status, printJson(answer.body), answer.headers);
}
