/** Turns an error response of lockd, or any response of a proxy, into the caller's error. */

import { apiErrorOf, type LockdApiError, type LockdErrorDetails } from "../../../api/errors.ts";
import { acceptedCorrelationId } from "../../../api/header-value.ts";
import { isJsonObject } from "../../../api/json-text.ts";
import { utf8Text } from "../../../platform/bytes/buffers.ts";
import { headerText, type RawResponse, type ResponseHeaders } from "../attempt.ts";

/** How many bytes of an error response that is not JSON are passed to the caller. */
const errorBodyBytesMax = 64 * 1024;

interface ErrorResponse {
  readonly status: number;
  readonly headers: ResponseHeaders;
  readonly body: Uint8Array;
}

/** The JSON of a lockd error; undefined if the body is something else. */
function errorEnvelope(body: Uint8Array): Readonly<Record<string, unknown>> | undefined {
  if (body.byteLength === 0 || body.byteLength > errorBodyBytesMax) return undefined;
  try {
    const value: unknown = JSON.parse(utf8Text(body));
    // Gateways have JSON errors too, such as {"error":"Bad Gateway"}, but no such codes.
    const code = isJsonObject(value) ? value.error : undefined;
    if (typeof code === "string" && /^[a-z0-9_]*$/.test(code)) return value as { error: string };
  } catch {
    // Not JSON: a proxy's page or a broken server. The caller gets the raw text.
  }
  return undefined;
}

/** True if the node is passive: a 503 with an empty body or with the code `node_passive`. */
function isPassiveResponse(response: ErrorResponse): boolean {
  if (response.status !== 503) return false;
  return response.body.byteLength === 0 || errorEnvelope(response.body)?.error === "node_passive";
}

export function errorOfResponse(raw: RawResponse, details: LockdErrorDetails): LockdApiError {
  const { status, headers } = raw;
  const bytes = raw.body instanceof Uint8Array ? raw.body : new Uint8Array(0);
  const response = { status, headers, body: bytes };
  const envelope = errorEnvelope(bytes);
  const responseId = acceptedCorrelationId(headerText(headers, "x-correlation-id"));
  const common = {
    ...details,
    status,
    correlationId: responseId ?? details.correlationId,
    qrfState: headerText(headers, "x-lockd-qrf-state")?.toLowerCase(),
    retryAfterMs: retryAfterOf(headers, envelope?.retry_after_seconds),
  };
  if (envelope === undefined) {
    // A page that a proxy has compressed is no text.
    const isText = headerText(headers, "content-encoding") === undefined;
    const body = isText ? utf8Text(bytes.subarray(0, errorBodyBytesMax)) : "";
    const doubt = details.outcomeUnknown ? "; the request may have been carried out" : "";
    const [code, detail] = isPassiveResponse(response)
      ? ["node_passive", "the response has no body"]
      : [`http_${status}`, describeProxyResponse(response, body) + doubt];
    return apiErrorOf(code, detail, { ...common, body });
  }
  return apiErrorOf(text(envelope.error) ?? "", text(envelope.detail) ?? "", {
    ...common,
    leaderEndpoint: text(envelope.leader_endpoint),
    currentVersion: integer(envelope.current_version),
    currentEtag: text(envelope.current_etag),
  });
}

function retryAfterOf(headers: ResponseHeaders, inBody: unknown): number | undefined {
  const inHeader = parseRetryAfter(headerText(headers, "retry-after"));
  if (inHeader !== undefined) return inHeader;
  if (typeof inBody !== "number" || !Number.isFinite(inBody)) return undefined;
  return Math.max(0, Math.ceil(inBody * 1_000));
}

/**
 * Milliseconds of a `Retry-After` header: decimal seconds (fractions allowed) or an HTTP date.
 * Negative, past and unreadable values give 0; a missing header gives undefined, so that the
 * caller can look into the body.
 *
 * @example parseRetryAfter("1.5") // 1500
 */
export function parseRetryAfter(
  header: string | undefined,
  nowMs: number = Date.now(),
): number | undefined {
  const text = header?.trim();
  if (text === undefined || text === "") return undefined;
  if (/^\d+(\.\d*)?$/.test(text)) return Math.ceil(Number(text) * 1_000);
  // Only dates that name a month are HTTP dates; Date.parse alone would take "-3" for a year.
  if (!/[A-Za-z]{3}/.test(text)) return 0;
  const at = Date.parse(text);
  return Number.isNaN(at) ? 0 : Math.max(0, at - nowMs);
}

function text(value: unknown): string | undefined {
  return typeof value === "string" && value !== "" ? value : undefined;
}

function integer(value: unknown): number | undefined {
  return Number.isSafeInteger(value) ? (value as number) : undefined;
}

interface ResponseHead {
  readonly status: number;
  readonly headers: ResponseHeaders;
}

const cannotLogIn = "it wants a login, which lockd's clients do not have";
const cannotReach = "it cannot reach lockd, or lost the connection";

/** What a status means when it comes from a proxy. */
const meanings: Readonly<Record<number, string>> = {
  200: "if that is a login page, exempt lockd's paths from the login",
  401: cannotLogIn,
  403: "its rules forbid the request",
  404: "check the path in the server's address",
  407: cannotLogIn,
  413: "raise its limit on request bodies (nginx: client_max_body_size)",
  502: cannotReach,
  503: "it cannot reach lockd, or limits requests",
  504: "it gave up on lockd or an upload (nginx: proxy_read_timeout, Traefik: readTimeout)",
};

/** One line about a response that is not lockd's: who sent it, and what to do about it. */
function describeProxyResponse({ status, headers }: ResponseHead, body: string): string {
  const name = headerText(headers, "server");
  const who = name === undefined ? "a proxy or web server" : `a proxy (${shorten(name)})`;
  const title = /<(?:title|h1)[^>]*>([^<]+)/i.exec(body)?.[1] ?? body.replaceAll(/<[^<>]*>/g, " ");
  const summary = shorten(title).replace(`${status} `, "");
  const what = status === 200 ? "a web page" : status;
  const location = status >= 300 && status < 400 ? headerText(headers, "location") : undefined;
  const advice = location
    ? `it redirects to ${shorten(location.split("?", 1)[0] ?? "")}, and clients do not follow`
    : meanings[status];
  const description = `${who} responded in lockd's place with ${what}${summary && ` "${summary}"`}`;
  return advice === undefined ? description : `${description}; ${advice}`;
}

function shorten(text: string): string {
  return text.replaceAll(/\s+/g, " ").trim().slice(0, 120);
}

/** Why a successful response must not be read; undefined if it may. */
export function reasonNotToRead(head: ResponseHead, body: unknown): string | undefined {
  const { headers } = head;
  const coding = headerText(headers, "content-encoding")?.trim().toLowerCase();
  if (coding && coding !== "identity") {
    return `a proxy has compressed the response with ${shorten(coding)}, which was not asked for`;
  }
  // An attachment may be a web page too, but lockd's responses all have a correlation id.
  if (headers["x-correlation-id"] !== undefined) return undefined;
  if (!/^text\/html/i.test(headerText(headers, "content-type") ?? "")) return undefined;
  return describeProxyResponse(head, body instanceof Buffer ? body.toString("utf8", 0, 4_096) : "");
}
