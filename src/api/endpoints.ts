/** Normalises server URLs to the one spelling in which servers compare, sort and store them. */

/** Far above any real URL; endpoints are stored, and repeated in every list. */
const endpointLengthMax = 2_048;

/** For error messages. */
export const endpointRule = "an http(s) URL with a host, and without user, query or fragment";

/**
 * Undefined unless `text` follows {@link endpointRule}. Routes are appended to the result.
 *
 * @example normalEndpoint(" https://a:9341//x/../ ") === "https://a:9341"
 */
export function normalEndpoint(text: string): string | undefined {
  const trimmed = text.trim();
  // The URL parser would silently repair much of this, and hide an empty query or user.
  const isPlain = /^https?:\/\/[^/@]+(\/|$)/i.test(trimmed) && !/[\s?#\\]/.test(trimmed);
  if (!isPlain || trimmed.length > endpointLengthMax) return undefined;
  const url = URL.parse(trimmed.replace(/(?<!^https?:)\/{2,}/gi, "/"));
  if (url === null) return undefined;
  // `URL` drops the ports 80 and 443, but to lockd a URL without a port means its default port.
  const port = /^\w+:\/\/[^/]+:(\d+)(\/|$)/.exec(trimmed)?.[1];
  const origin = `${url.protocol}//${url.hostname}${port === undefined ? "" : `:${Number(port)}`}`;
  return origin + url.pathname.replace(/\/$/, "");
}

/** The valid endpoints, normalised, deduplicated and sorted. */
export function endpointList(texts: Iterable<string>): readonly string[] {
  return [...new Set([...texts].flatMap((text) => normalEndpoint(text) ?? []))].sort();
}

/**
 * The path prefix that addresses only the owner named in a shared log. The owner's address may lead
 * to another server by now, or from this machine. Any other server, of any version, responds 404 to
 * such a path and does nothing, whereas it would ignore a header.
 */
export function ownerPath(writer: string): string {
  return `/owner/${encodeURIComponent(writer)}`;
}

/**
 * Makes the owner write a frame to its log, and returns its status. A client that finds this frame
 * in a store knows that the server owns that very store, and not an original of which the store is
 * a copy.
 */
export const renewalPath = "/readyz?serving=1&verbose=1&renew=1";
