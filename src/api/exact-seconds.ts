/**
 * Times to the millisecond. Requests have whole seconds, and servers refuse members that they do
 * not know. So the seconds travel rounded up, and the exact ones beside them, where an older server
 * ignores them: `ttl_seconds=0.3,block_seconds=1.5` in a header, or in the context of a frame.
 */
import { failure } from "./errors.ts";
import { rowsOf } from "./operations/fields.ts";

export const exactHeader = "x-lockd-exact-seconds";

export interface Exact {
  /** The seconds of this request may have fractions, and a lease need not end on a whole one. */
  readonly exact?: boolean | undefined;
}

/** More than any request has fields of seconds. */
const entriesMax = 16;

type Members = Readonly<Record<string, unknown>>;

/** Rounded, as 1.001 * 1000 is not 1001. */
export function msOfSeconds(seconds: number): number {
  return Math.round(seconds * 1000);
}

/** A request as it is sent, and the text that goes beside it if it is exact. */
export function splitExact<Request extends Exact>(
  fields: object,
  request: Request,
): { whole: Request; exact?: string } {
  if (request.exact !== true) return { whole: request };
  let whole = request;
  let exact = "";
  for (const { name, wire } of rowsOf(fields)) {
    const seconds = (request as Members)[name];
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
): Members {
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
