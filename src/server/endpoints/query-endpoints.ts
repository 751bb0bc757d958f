import { normalizeNamespace } from "../../api/names.ts";
import { writeFields } from "../../api/operations/fields.ts";
import { queryCalls, queryEndHeader } from "../../api/operations/queries.ts";
import type { IndexFlushResult, QueryDocuments, QueryEnd } from "../../api/queries.ts";
import type { Exchange } from "../exchange.ts";
import { jsonOf, plainRoute, routesOf } from "../operation-endpoint.ts";
import { rowWriter } from "../row-writer.ts";
import { askedQuery } from "./query-request.ts";

const trailerNames = "X-Lockd-Query-Cursor, X-Lockd-Query-Index-Seq, X-Lockd-Query-Metadata";

async function query(exchange: Exchange): Promise<void> {
  const { request, returns } = await askedQuery(exchange);
  const { queries } = exchange.lockdFor(queryCalls.keys, request);
  if (returns === "documents") {
    await answerDocuments(exchange, await queries.documents(request, exchange));
    return;
  }
  const result = await queries.keys(request, exchange);
  const headers = ["X-Lockd-Query-Return", "keys", ...endFields(result).flat()];
  exchange.json(200, jsonOf(queryCalls.keys, result), headers);
}

/**
 * Headers are sent with the first row, so an earlier failure is an ordinary error response. After
 * that the router cuts the connection, so that a truncated page cannot pass for a complete one.
 */
async function answerDocuments(exchange: Exchange, documents: QueryDocuments): Promise<void> {
  const { response } = exchange;
  const rows = documents[Symbol.asyncIterator]();
  const writer = rowWriter(exchange);
  try {
    let row = await rows.next();
    const headers = ["Content-Type", "application/x-ndjson", "X-Lockd-Query-Return", "documents"];
    // HTTP/1.0 has no trailers: its clients get the rows, and then the connection closes. A
    // response to HEAD has no body for trailers to follow.
    const { httpVersion, method } = exchange.request;
    const hasEndLine = exchange.header(queryEndHeader) === "line";
    const hasTrailers = !hasEndLine && httpVersion !== "1.0" && method !== "HEAD";
    if (hasEndLine) headers.push(queryEndHeader, "line");
    if (hasTrailers) headers.push("Trailer", trailerNames);
    if (response.destroyed) return;
    response.writeHead(200, exchange.head(headers, undefined));
    for (; row.done !== true; row = await rows.next()) await writer.write(row.value);
    await writer.flush();
    const { end } = documents;
    if (end !== undefined && hasTrailers) response.addTrailers(endFields(end));
    if (end !== undefined && hasEndLine) response.end(endLine(end), "utf8");
    else response.end();
  } finally {
    writer.abandon();
    await documents.close();
  }
}

function endLine(end: QueryEnd): string {
  const fields = endFields(end).map(([name, value]) => [name.toLowerCase(), value]);
  return `${JSON.stringify({ end: Object.fromEntries(fields) })}\n`;
}

/** Headers of a keys answer, trailers of a documents answer; what is empty is left out. */
function endFields({ cursor, indexSeq, metadata }: QueryEnd): [name: string, value: string][] {
  const fields: [name: string, value: string][] = [];
  if (cursor !== undefined) fields.push(["X-Lockd-Query-Cursor", cursor]);
  if (indexSeq !== undefined) fields.push(["X-Lockd-Query-Index-Seq", String(indexSeq)]);
  if (Object.keys(metadata).length > 0) {
    fields.push(["X-Lockd-Query-Metadata", JSON.stringify(metadata)]);
  }
  return fields;
}

function sendFlushed(exchange: Exchange, result: IndexFlushResult): void {
  const { namespace, mode, ...rest } = writeFields(queryCalls.flushIndex.answer, result);
  const json = JSON.stringify({ namespace, mode, accepted: true, ...rest });
  exchange.json(mode === "async" ? 202 : 200, json, []);
}

export const queryRoutes = routesOf(queryCalls, [
  { operation: queryCalls.keys, run: query },
  plainRoute(queryCalls.flushIndex, { send: sendFlushed }),
  plainRoute(queryCalls.setNamespaceConfig, {
    // The namespace in the URL is validated first, even though one in the body overrides it.
    first: ({ query }) => void normalizeNamespace(query.get("namespace"), "default"),
  }),
]);
