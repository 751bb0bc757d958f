/** The limits that hold for every field of its kind. The engine has lower ones for many. */
import type { ErrorCode } from "../api/error-registry.ts";
import { failure } from "../api/errors.ts";
import { type AnyFields, rowsOf } from "../api/operations/fields.ts";
import { listItemsMax, textLengthMax } from "./limits.ts";

type Json = Readonly<Record<string, unknown>>;

/** The engine's codes for names that are too long, so that the length does not change the code. */
const codes: ReadonlyMap<string, ErrorCode> = new Map([
  ["namespace", "invalid_namespace"],
  ["key", "invalid_key"],
  ["queue", "invalid_queue"],
] as const);

/**
 * Returns a request that was read from a body, a URL, headers or a frame.
 * @throws invalid_body, or the code of a name, for a text or a list that is too long
 */
export function withinLimits<Request>(fields: object, request: Request): Request {
  for (const { name, wire, field } of rowsOf(fields)) {
    const value = (request as Json)[name];
    if (value === undefined || field.ownLimit || field.kind === "any") continue;
    if (!Array.isArray(value)) checkItem(wire, value, field.of);
    else if (value.length <= listItemsMax)
      for (const item of value) checkItem(wire, item, field.of);
    else throw failure("invalid_body", `field "${wire}" has more than ${listItemsMax} items`);
  }
  return request;
}

function checkItem(wire: string, value: unknown, of: AnyFields | undefined): void {
  if (of !== undefined) withinLimits(of, value);
  else if (typeof value === "string" && value.length > textLengthMax) {
    const detail = `field "${wire}" is far too long: over ${textLengthMax} characters`;
    throw failure(codes.get(wire) ?? "invalid_body", detail);
  }
}
