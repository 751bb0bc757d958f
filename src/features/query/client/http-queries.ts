import { chunksOf } from "../../../api/bodies.ts";
import { LockdProtocolError, LockdTransportError } from "../../../api/errors.ts";
import type { BodyOut } from "../../../api/lockd.ts";
import { methodsOf } from "../../../api/operations/operation.ts";
import { queryCalls, queryEndHeader } from "../../../api/operations/queries.ts";
import type {
  DocumentRow,
  Queries,
  QueryDocuments,
  QueryEnd,
  QueryKeys,
} from "../../../api/queries.ts";
import { CallLimit } from "../../../client/retry/call-limit.ts";
import {
  headerDecimal,
  headerText,
  type RawResponse,
  type ResponseHeaders,
} from "../../../client/transports/attempt.ts";
import {
  jsonObject,
  readFields,
  smallBody,
} from "../../../client/transports/http/read-response.ts";
import type { RemoteCaller } from "../../../client/transports/http/remote-caller.ts";
import { ResponseStream } from "../../../client/transports/http/response-stream.ts";
import { RowReader } from "./row-reader.ts";

export function httpQueries(caller: RemoteCaller): Queries {
  const keys: Queries["keys"] = async (request, call) => {
    const requested = { ...request, returnMode: request.returnMode ?? "keys" };
    return await caller.call(queryCalls.keys, requested, call, { read: keysResult });
  };
  const documents: Queries["documents"] = async (request, call) => {
    const requested = { ...request, returnMode: request.returnMode ?? "documents" };
    const limit = new CallLimit(caller.options.clock, call ?? {});
    const sameKeys = () => keys({ ...request, returnMode: "keys" }, limit.left);
    return await caller.call(queryCalls.keys, requested, call, {
      mayStream: "always",
      // Ask for an end line: proxies drop trailers, and may end a truncated page like a whole one.
      headers: [queryEndHeader, "line"],
      read: (response) => new HttpDocuments(response, request.namespace ?? "", sameKeys),
    });
  };
  return { ...methodsOf(queryCalls, caller.sendCall), keys, documents };
}

/** Checks the return mode, by its header or else the content type. @throws LockdProtocolError */
function checkMode(headers: ResponseHeaders, requested: "keys" | "documents"): void {
  const mode = headerText(headers, "x-lockd-query-return")?.trim().toLowerCase();
  const type = headerText(headers, "content-type") ?? "";
  const isNamed = mode === "keys" || mode === "documents";
  const found = isNamed ? mode : type.includes("ndjson") ? "documents" : "keys";
  if (found === requested) return;
  const message = `the response has ${found} where ${requested} were asked for`;
  throw new LockdProtocolError("protocol", message);
}

function keysResult(response: RawResponse): QueryKeys {
  checkMode(response.headers, "keys");
  const json = jsonObject(smallBody(response));
  const end = queryEnd(response.headers);
  const { cursor, indexSeq, metadata, ...found } = readFields(queryCalls.keys.response, json);
  return {
    ...found,
    cursor: cursor ?? end.cursor,
    indexSeq: (indexSeq ?? end.indexSeq) || undefined,
    metadata: { ...end.metadata, ...stringFields(metadata) },
  };
}

/** Reads the end of a page from the headers (keys) or the trailers (documents) of a response. */
function queryEnd(fields: ResponseHeaders): QueryEnd {
  const cursor = headerText(fields, "x-lockd-query-cursor")?.trim() || undefined;
  const indexSeq = headerDecimal(fields, "x-lockd-query-index-seq") || undefined;
  const metadata = headerText(fields, "x-lockd-query-metadata");
  const parsed = metadata === undefined ? {} : jsonObject(Buffer.from(metadata));
  return { cursor, indexSeq, metadata: stringFields(parsed) };
}

/**
 * Parses the end line of a page. @throws LockdTransportError if it is missing, LockdProtocolError
 */
function parseEndLine(line: Uint8Array | undefined): QueryEnd {
  if (line !== undefined) return queryEnd(stringFields({ ...(jsonObject(line).end as object) }));
  throw new LockdTransportError("truncated", "the response ended before the end of its page");
}

function stringFields(fields: Readonly<Record<string, unknown>>): Readonly<Record<string, string>> {
  const entries = Object.entries(fields).filter(
    (entry): entry is [string, string] => typeof entry[1] === "string",
  );
  return Object.fromEntries(entries);
}

/** The rows of a response as they arrive. Stopping early closes the connection. */
class HttpDocuments implements QueryDocuments {
  readonly namespace: string;
  readonly #body: BodyOut;
  readonly #isEndComing: boolean;
  readonly #hasEndLine: boolean;
  readonly #keys: () => Promise<QueryKeys>;
  #end: QueryEnd | undefined;
  #closed = false;

  /** `namespace` is the requested one; `keys` fetches the keys of the same page. */
  constructor({ headers, body }: RawResponse, namespace: string, keys: () => Promise<QueryKeys>) {
    this.namespace = namespace;
    this.#body = body;
    this.#keys = keys;
    this.#isEndComing = headerText(headers, "trailer") !== undefined;
    this.#hasEndLine = queryEndHeader in headers;
    try {
      checkMode(headers, "documents");
    } catch (error) {
      void this.close();
      throw error;
    }
  }

  get end(): QueryEnd | undefined {
    return this.#end;
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<DocumentRow> {
    if (this.#closed) return;
    const rows = new RowReader(chunksOf(this.#body));
    let lastKey: string | undefined;
    try {
      for (let row = await rows.next(); row !== undefined; row = await rows.next()) {
        lastKey = row.key;
        yield row;
      }
      this.#end = this.#hasEndLine
        ? parseEndLine(rows.endLine)
        : await this.#endFromTrailers(lastKey);
    } finally {
      await this.close();
    }
  }

  /**
   * A Go or 0.1.0 server has the cursor only in a trailer. If a proxy has dropped that, the same
   * page is fetched as keys, where the cursor is a header.
   * @throws LockdProtocolError if the page has changed meanwhile
   */
  async #endFromTrailers(lastKey: string | undefined): Promise<QueryEnd> {
    const trailers = (this.#body instanceof ResponseStream && this.#body.trailers) || {};
    const isLost = !this.#isEndComing && Object.keys(trailers).length === 0;
    if (!isLost || lastKey === undefined) return queryEnd(trailers);
    const { keys, cursor, indexSeq, metadata } = await this.#keys();
    if (cursor === undefined || keys.at(-1) === lastKey) return { cursor, indexSeq, metadata };
    const message = "a proxy dropped the end of the response, and the page has changed since";
    throw new LockdProtocolError("protocol", message);
  }

  async close(): Promise<void> {
    this.#closed = true;
    if (!(this.#body instanceof Uint8Array)) await this.#body.close();
  }
}
