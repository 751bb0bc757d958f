/** One page of the keys that begin with a prefix and whose documents match a query. */

import type { LockdCall } from "../../../api/lockd.ts";
import { foldKey, hasCapitals } from "../../../api/names.ts";
import type { Queries, QueryKeys, QueryRequest } from "../../../api/queries.ts";
import { byBytes } from "../../../platform/bytes/buffers.ts";
import { parseSelector } from "../lql/selector/parse-selector.ts";

interface StoredKeysRequest extends Pick<QueryRequest, "namespace" | "cursor" | "limit"> {
  readonly prefix: string;
  /** A selector as it was typed; empty for all documents. */
  readonly query: string;
}

/** @throws invalid_lql, and what a query throws */
export async function storedKeys(
  queries: Queries,
  { prefix, query, ...request }: StoredKeysRequest,
  call: LockdCall,
): Promise<QueryKeys> {
  const selector = parseSelector(query);
  // Without a server nothing else updates the index, and a server takes some seconds.
  const refresh = query !== "" && request.cursor === undefined ? "wait_for" : undefined;
  const cursor = request.cursor ?? (await cursorAt(queries, request.namespace, prefix, call));
  let page = await queries.keys({ ...request, selector, cursor, refresh }, call);
  // Keys may lie between that cursor and the prefix.
  while (page.cursor && byBytes(page.keys.at(-1) ?? prefix, prefix) < 0) {
    page = await queries.keys({ ...request, selector, cursor: page.cursor }, call);
  }
  const keys = page.keys.filter((key) => key.startsWith(prefix));
  // Only an exact namespace has keys with capitals.
  if (keys.length === 0 && hasCapitals(prefix)) {
    return storedKeys(queries, { ...request, query, prefix: foldKey(prefix) }, call);
  }
  return { ...page, keys, cursor: page.keys.at(-1)?.startsWith(prefix) ? page.cursor : undefined };
}

/** Queries know no prefix of keys, but they go through the keys in order, from any cursor. */
async function cursorAt(
  queries: Queries,
  namespace: string | undefined,
  prefix: string,
  call: LockdCall,
): Promise<string | undefined> {
  if (prefix === "") return undefined;
  const { metadata } = await queries.keys({ namespace, limit: 1 }, call);
  const { cursorBefore } = await import("../engine/query-request.ts");
  return cursorBefore(metadata.engine === "index" ? "index" : "scan", prefix);
}
