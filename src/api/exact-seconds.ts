/**
 * Sends durations with millisecond precision. The protocol's fields have whole seconds, so a
 * request has them rounded up, and the exact values travel beside it: as
 * `ttl_seconds=0.3,block_seconds=1.5` in a header, or in the context of a WebSocket packet.
 */
import { failure } from "./errors.ts";
import { rowsOf } from "./operations/fields.ts";

export const exactHeader = "x-lockd-exact-seconds";

export interface Exact {
  /** Durations in this request may have fractions, and a lease need not end on a whole second. */
  readonly exact?: boolean | undefined;
}

/** Limit of entries; no request has this many durations. */
const entriesMax = 16;

type RequestFields = Readonly<Record<string, unknown>>;

/**
 * The last second of the year 9999, which stands for a time that never comes. Later ones are no
 * dates in RFC 3339, nor in many languages.
 */
export const neverUnix = 253_402_300_799;

/** Rounded, as 1.001 * 1000 is not 1001. */
export function msOfSeconds(seconds: number): number {
  return Math.round(seconds * 1000);
}

/**
 * What is left of a wait, in the protocol's seconds: -1 once it is over. 0 and -1 do not change.
 */
export function blockSecondsLeft(seconds: number, waitedMs: number, exact = false): number {
  if (seconds <= 0) return seconds;
  const leftMs = Math.ceil(msOfSeconds(seconds) - waitedMs);
  const left = exact ? leftMs / 1_000 : Math.ceil(leftMs / 1_000);
  return left > 0 ? left : -1;
}

/**
 * Splits a request into one with whole seconds and, if it is exact, the text of the exact values.
 */
export function splitExact<Request extends Exact>(
  fields: object,
  request: Request,
): { whole: Request; exact?: string } {
  if (request.exact !== true) return { whole: request };
  let whole = request;
  let exact = "";
  for (const { name, wire } of rowsOf(fields)) {
    const seconds = (request as RequestFields)[name];
    if (typeof seconds !== "number" || !(seconds > 0) || !name.endsWith("Seconds")) continue;
    exact += `${exact === "" ? "" : ","}${wire}=${seconds}`;
    if (!Number.isInteger(seconds)) whole = { ...whole, [name]: Math.ceil(seconds) };
  }
  return exact === "" ? { whole } : { whole, exact };
}

/** Undoes {@link splitExact} in a request that was just read. @throws invalid_body */
export function joinExact(
  fields: object,
  request: Record<string, unknown>,
  exact: unknown,
): RequestFields {
  if (exact === undefined) return request;
  request.exact = true;
  for (const entry of typeof exact === "string" ? exact.split(",", entriesMax) : [""]) {
    const [wire = "", text] = entry.trim().split("=");
    const name = rowsOf(fields).find((row) => row.wire === wire)?.name ?? "";
    const seconds = Number(text);
    if (!name.endsWith("Seconds") || !(seconds >= 0.001) || Math.ceil(seconds) !== request[name]) {
      const rule = "must be like ttl_seconds=1.5, and round up to the seconds of the request";
      throw failure("invalid_body", `exact seconds ${rule}`);
    }
    request[name] = seconds;
  }
  return request;
}
