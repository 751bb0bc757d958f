/** A query request, checked in a fixed order: the first fault is the one that is reported. */

import { failure } from "../../../api/errors.ts";
import { normalizeKey, normalizeNamespace } from "../../../api/names.ts";
import { orUndefined } from "../../../api/or-undefined.ts";
import { parseReturnMode, type QueryEngine, type QueryRequest } from "../../../api/queries.ts";

/** Rows of a query's page when the caller names none, and at most. */
const queryRowsDefault = 100;
const queryRowsMax = 1_000;

export type CheckedQuery = ReturnType<typeof checkQuery>;

/** Checks all but the selector, which the caller has checked first. */
export function checkQuery(request: QueryRequest, defaultNamespace: string) {
  const namespace = normalizeNamespace(request.namespace, defaultNamespace);
  const fields: unknown = request.fields ?? {};
  if (typeof fields !== "object" || Array.isArray(fields)) {
    throw failure("invalid_fields", "fields must be a JSON object; it has no effect yet");
  }
  const engine = wordOf(request.engine) || "auto";
  if (engine !== "auto" && engine !== "index" && engine !== "scan") {
    const detail = `engine "${engine.slice(0, 40)}" must be auto, index or scan`;
    throw failure("invalid_engine", detail);
  }
  if (request.returnMode !== undefined) parseReturnMode(request.returnMode);
  const refresh = wordOf(request.refresh);
  if (!["", "wait_for", "wait-for"].includes(refresh)) {
    const detail = `refresh "${refresh.slice(0, 40)}" must be wait_for or left out`;
    throw failure("invalid_refresh", detail);
  }
  const { cursor, limit = 0 } = request;
  const rows = limit > 0 ? Math.min(Math.ceil(limit), queryRowsMax) : queryRowsDefault;
  return { namespace, limit: rows, cursor, engine, waitsForIndex: refresh !== "" };
}

/** Normalises a keyword of a request for comparison. */
export function wordOf(text: string | undefined): string {
  return text?.trim().toLowerCase() ?? "";
}

/** The opaque cursor that continues after `key`. */
export function cursorAfter(engine: QueryEngine, key: string): string {
  return `${engine}v1:${Buffer.from(key).toString("base64url")}`;
}

/** The characters and the length of the keys that every release accepts in a cursor. */
const plainCharacters = "zyxwvutsrqponmlkjihgfedcba_9876543210/.-";
const plainLengthMax = 128;

/** A cursor shortly before the keys with `prefix`; undefined to start at the first key. */
export function cursorBefore(engine: QueryEngine, prefix: string): string | undefined {
  for (let length = prefix.length - 1; length >= 0; length -= 1) {
    const start = prefix.slice(0, length);
    const next = prefix.charAt(length);
    const lower = [...plainCharacters].filter((one) => one < next);
    if (!plainCharacters.includes(next)) lower.unshift(String.fromCharCode(next.charCodeAt(0) - 1));
    const key = [...lower.map((one) => (start + one).padEnd(plainLengthMax, "z")), start].find(
      isKey,
    );
    if (key !== undefined) return cursorAfter(engine, key);
  }
  return undefined;
}

function isKey(text: string): boolean {
  return orUndefined(() => normalizeKey(text, true)) === text;
}

/**
 * The key to continue after; undefined for no cursor.
 * @throws invalid_cursor when it is damaged or of another engine
 */
export function keyOfCursor(engine: QueryEngine, cursor: string | undefined): string | undefined {
  const text = cursor?.trim() ?? "";
  if (text === "") return undefined;
  const prefix = `${engine}v1:`;
  if (!text.startsWith(prefix)) {
    throw failure("invalid_cursor", `the cursor is not one of the ${engine} engine (${prefix}...)`);
  }
  const key = Buffer.from(text.slice(prefix.length), "base64url").toString();
  // A cursor that does not round-trip is damaged.
  if (cursorAfter(engine, key) !== text || !isKey(key)) {
    throw failure("invalid_cursor", "the cursor is damaged; start again without one");
  }
  return key;
}
