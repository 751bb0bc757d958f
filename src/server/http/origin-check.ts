/**
 * Rejects cross-site and unsafe requests before they reach an endpoint. Any web page in a local
 * browser can send requests to a loopback server; it cannot read the responses, but the requests
 * would take effect. And links, previews and preflights use methods that must change nothing.
 */

import { isIP } from "node:net";
import { hostname } from "node:os";
import { failure } from "../../api/errors.ts";
import { queueCalls } from "../../api/operations/queues.ts";
import { type Endpoint, methodNotAllowed } from "../endpoints/route.ts";
import { isLoopbackAddress, type ListenerAddress } from "../listener.ts";
import { codingOf } from "./content-coding.ts";
import type { Exchange } from "./exchange.ts";
import type { HttpRequest } from "./messages.ts";

/** Paths that change a queue. They accept URL parameters, so a mere link could take a message. */
const queueWritePaths = new Set(
  Object.values(queueCalls).flatMap(({ path, changes }) => (changes ? [path] : [])),
);

/** False if this has already sent a response. @throws origin_forbidden, unsupported_encoding */
export function mayPass(exchange: Exchange, path: string, endpoint?: Endpoint): boolean {
  const { request } = exchange;
  const { method = "" } = request;
  const changes = endpoint?.changes(method) === true;
  const reason = foreignOrigin(request) ?? (changes ? unprovenOrigin(request) : undefined);
  if (reason !== undefined) throw failure("origin_forbidden", reason);
  // Checked here, so that every path refuses an unknown content coding alike.
  codingOf(request);
  // Other changes need a body or a lease's headers, which a link does not have.
  const isSafe = method === "GET" ? queueWritePaths.has(path) : /^(HEAD|OPTIONS)$/.test(method);
  if (!changes || !isSafe) return true;
  methodNotAllowed(exchange, "POST");
  return false;
}

/**
 * Why a write may come from a foreign page; undefined if it cannot. Over plain HTTP browsers send
 * no `Sec-Fetch-Site`, and a proxy's `Host` says nothing about the page. But a request that an HTML
 * form cannot send needs a CORS preflight, which no foreign page passes.
 */
function unprovenOrigin({ headers }: HttpRequest): string | undefined {
  const { origin, "content-type": type = "" } = headers;
  if (isOwnOrigin(headers) || "sec-fetch-site" in headers || "x-fencing-token" in headers) return;
  if (/^(application\/json|multipart\/related)\s*(;[^,]*)?$/i.test(type)) return;
  const how = "send Content-Type: application/json, or let the proxy set X-Forwarded-Host";
  return `the page's origin "${truncate(origin)}" may be foreign; ${how}`;
}

/** Why the request counts as that of a foreign web page; undefined if it does not. */
export function foreignOrigin(request: HttpRequest): string | undefined {
  return isFromBrowser(request) ? foreignOriginReason(request) : undefined;
}

/**
 * Why a plain listener on loopback refuses the request's `Host`. A page whose domain has come to
 * resolve to this machine can read without any mark of a browser, but cannot choose that header.
 */
export function foreignHost(request: HttpRequest, listener: ListenerAddress, self = "") {
  const { headers, httpVersion, socket } = request;
  const { host = "" } = headers;
  if (!isDomain(host) || httpVersion === "1.0" || "encrypted" in socket) return undefined;
  if (listener.proto === "unix" || /^[0.:]*$/.test(listener.host)) return undefined;
  const own = [hostname(), listener.host, URL.parse(self)?.hostname ?? ""].map(nameIn);
  if (!isLoopbackAddress(socket.localAddress ?? "") || own.includes(nameIn(host))) return undefined;
  const cure = "call it as localhost, let a proxy send Host: localhost, or name it with --self";
  return `"${truncate(host)}" is not a name of this server, which listens on loopback; ${cure}`;
}

/** Browsers send one of the first two headers with every write; reads may lack both. */
function isFromBrowser({ headers }: HttpRequest): boolean {
  const { origin, "sec-fetch-site": site, "user-agent": agent } = headers;
  return origin !== undefined || site !== undefined || agent?.startsWith("Mozilla/") === true;
}

function foreignOriginReason({ headers, httpVersion, socket }: HttpRequest): string | undefined {
  const { origin, host = "", "sec-fetch-site": site } = headers;
  if (site !== undefined && site !== "same-origin" && site !== "none") {
    return `the browser sent this for a page of another origin (Sec-Fetch-Site: ${truncate(site)})`;
  }
  // HTTP/1.0 comes from a proxy, not a browser, so Host may not be the one the browser used.
  if (httpVersion === "1.0") return undefined;
  if (site === undefined && !isOwnOrigin(headers)) {
    return `the page's origin "${truncate(origin)}" is not this server, "${truncate(host)}"`;
  }
  // DNS rebinding: a page whose name resolves to the loopback address counts as same-origin.
  if (isLoopbackAddress(socket.localAddress ?? "") && isDomain(host)) {
    return `"${truncate(host)}" is not a name of this machine's loopback address`;
  }
  return undefined;
}

/** `X-Forwarded-Host` can be trusted here, because a foreign page cannot set it. */
function isOwnOrigin({ origin, host, "x-forwarded-host": forwarded }: HttpRequest["headers"]) {
  const name = origin?.replace(/^https?:\/\//, "");
  return name === undefined || name === host || name === forwarded;
}

/** True for a name that anybody could register; `localhost` and proxy upstreams have no dot. */
function isDomain(host: string): boolean {
  const name = nameIn(host);
  const isAddress = name.startsWith("[") || isIP(name) !== 0;
  return name.includes(".") && !isAddress && !name.endsWith(".localhost");
}

function nameIn(host: string): string {
  return host.toLowerCase().replace(/\.?(:\d*)?$/, "");
}

function truncate(value: string | readonly string[] = ""): string {
  return String(value).slice(0, 100);
}
