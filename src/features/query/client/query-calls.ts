/** The client's methods for queries, the index and the configuration of namespaces. */

import type { BodyOut } from "../../../api/bodies.ts";
import { pagesOf } from "../../../api/call.ts";
import { LockdConfigError } from "../../../api/errors.ts";
import type {
  NamespaceConfig as ConfigResult,
  QueryRequest as ProtocolRequest,
  QueryDocuments,
  QueryKeys,
} from "../../../api/queries.ts";
import { copyOfTree } from "../../../client/arguments/copies.ts";
import { callOptions } from "../../../client/calls/call-options.ts";
import type { Call } from "../../../client/calls/call-types.ts";
import { warnOfMistakes } from "../../../client/calls/client-options.ts";
import { ReadOnceBody } from "../../../client/calls/once-body.ts";
import { withoutEmpty } from "../../../client/calls/results.ts";
import {
  call,
  callParameter,
  inNamespace,
  type OptionKinds,
  type Signatures,
} from "../../../client/calls/signatures.ts";
import { secondsOrNone } from "../../../client/queue/queue-admin.ts";
import { QueueCalls } from "../../../client/queue/queue-calls.ts";
import { closeWhenForgotten } from "../../../platform/close-when-forgotten.ts";
import { likelyMistakes } from "../lql/likely-mistakes.ts";
import { parseSelector } from "../lql/selector/parse-selector.ts";
import type {
  DocumentRows,
  KeysResult,
  QueryMethods,
  QueryRequest,
  QueryRow,
} from "./query-types.ts";

/** Default page size of `queryAll`, which is also the largest that a server allows. */
const queryAllPageDefault = 1_000;

type QueryWithReturn = QueryRequest & { return?: "keys" | "documents" | undefined };

const queryOptions = {
  lql: "text",
  selector: "object",
  namespace: "namespace",
  limit: "number",
  cursor: "text",
  engine: "text",
  refresh: "text",
  fields: "object",
} as const satisfies OptionKinds<QueryRequest>;

const optionalNamespace = ["namespace?", "namespace"] as const;

export const querySignatures = {
  query: [["request?", { ...queryOptions, return: "text" }], callParameter],
  queryAll: [["request", { ...queryOptions, pageSize: "number" }], callParameter],
  flushIndex: [optionalNamespace, ["options?", { mode: "text", ...call }]],
  getNamespaceConfig: [optionalNamespace, callParameter],
  updateNamespaceConfig: [
    [
      "config",
      { preferredEngine: "text", fallbackEngine: "text", keys: "text", retentionMs: "any" },
    ],
    ["options?", { ifMatch: "text", ...inNamespace }],
  ],
} as const satisfies Signatures<QueryMethods>;

export class QueryCalls extends QueueCalls implements QueryMethods {
  query(request: QueryRequest & { return: "documents" }, options?: Call): Promise<DocumentRows>;
  query(
    request?: QueryRequest & { return?: "keys" | undefined },
    options?: Call,
  ): Promise<KeysResult>;
  async query(given: QueryWithReturn = {}, options?: Call): Promise<DocumentRows | KeysResult> {
    const { queries } = this.lockd;
    const call = this.transportOptions(options);
    const request = this.#request(given);
    if (given.return !== "documents") return keysResult(await queries.keys(request, call));
    const documents = await queries.documents(request, call);
    return new DocumentRowStream(documents, request.namespace ?? "", this.options);
  }

  async *queryAll(
    given: QueryRequest & { pageSize?: number | undefined },
    options?: Call,
  ): AsyncGenerator<string> {
    const { pageSize = queryAllPageDefault, ...rest } = given;
    const request = this.#request({ ...rest, limit: pageSize });
    const read = (cursor = request.cursor) =>
      this.lockd.queries.keys({ ...request, cursor }, this.transportOptions(options));
    for await (const page of pagesOf(read)) yield* page.keys;
  }

  readonly flushIndex: QueryMethods["flushIndex"] = async (namespace = this.namespace, options) => {
    const { mode = "async" } = callOptions(options);
    const result = await this.lockd.queries.flushIndex(
      { namespace, mode },
      this.transportOptions(options),
    );
    const { indexSeq, flushId, ...rest } = result;
    return { ...rest, ...withoutEmpty({ indexSeq, flushId }) };
  };

  readonly getNamespaceConfig: QueryMethods["getNamespaceConfig"] = async (given, options) => {
    const namespace = given ?? this.namespace;
    const call = this.transportOptions(options);
    return configState(await this.lockd.queries.namespaceConfig({ namespace }, call));
  };

  readonly updateNamespaceConfig: QueryMethods["updateNamespaceConfig"] = async (
    config,
    options,
  ) => {
    const { preferredEngine, fallbackEngine, keys, retentionMs } = config;
    const { namespace = this.namespace, ifMatch } = callOptions(options);
    const hasEngine = (preferredEngine ?? fallbackEngine) !== undefined;
    const needsQuery = hasEngine || (keys ?? retentionMs) === undefined;
    const query = needsQuery ? { preferredEngine, fallbackEngine } : undefined;
    const retentionSeconds =
      retentionMs === undefined
        ? undefined
        : secondsOrNone(retentionMs, "updateNamespaceConfig: retentionMs");
    const request = { namespace, query, keys, retentionSeconds, ifMatch };
    const call = this.transportOptions(options);
    return configState(await this.lockd.queries.setNamespaceConfig(request, call));
  };

  #request(request: QueryRequest): ProtocolRequest {
    const {
      lql,
      selector,
      namespace = this.namespace,
      limit,
      cursor,
      engine,
      refresh,
      fields,
    } = request;
    if (lql !== undefined && selector !== undefined) {
      throw new LockdConfigError("invalid_option", "give lql or selector, not both");
    }
    const parsed = lql === undefined ? copyOfTree(selector) : parseSelector(lql);
    const texts = lql === undefined ? [] : [lql];
    warnOfMistakes(this.options, likelyMistakes({ selector: parsed, texts }));
    return {
      namespace,
      selector: parsed,
      limit,
      cursor,
      engine,
      refresh,
      fields: copyOfTree(fields),
    };
  }
}

function keysResult({ namespace, keys, cursor, indexSeq, metadata }: QueryKeys): KeysResult {
  return {
    namespace,
    keys,
    cursor,
    indexSeq,
    metadata,
    [Symbol.iterator]: () => keys[Symbol.iterator](),
    forEach: async (visit) => {
      for (const key of keys) await visit(key);
    },
  };
}

function configState(result: ConfigResult) {
  const { preferredEngine, fallbackEngine, keys, retentionSeconds, etag } = result;
  const retention = retentionSeconds === undefined ? {} : { retentionMs: retentionSeconds * 1000 };
  return {
    config: { preferredEngine, fallbackEngine, ...(keys && { keys }), ...retention },
    ...withoutEmpty({ etag }),
  };
}

class DocumentRowStream implements DocumentRows {
  readonly namespace: string;
  readonly #documents: QueryDocuments;
  readonly #reader: object;
  readonly #close: () => Promise<void>;

  constructor(documents: QueryDocuments, namespace: string, reader: object) {
    this.#reader = reader;
    this.#documents = documents;
    this.#close = closeWhenForgotten(documents);
    this.namespace = namespace;
  }

  get cursor(): string | undefined {
    return this.#documents.end?.cursor;
  }

  get indexSeq(): number | undefined {
    return this.#documents.end?.indexSeq;
  }

  get metadata(): Readonly<Record<string, string>> {
    return this.#documents.end?.metadata ?? {};
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<QueryRow> {
    try {
      for await (const { namespace, key, version, doc } of this.#documents) {
        const body = this.#bodyOf(doc);
        yield { namespace, key, ...(version === 0 ? {} : { version }), doc: body };
        // A caller that kept the document now gets an error instead of the next row's bytes.
        await body.close();
      }
    } finally {
      await this.close();
    }
  }

  /** A program may keep only a row. Its stream refers to these rows, so that they stay open. */
  #bodyOf(document: BodyOut): ReadOnceBody {
    if (document instanceof Uint8Array)
      return new ReadOnceBody(document, document.length, this.#reader);
    const stream = {
      [Symbol.asyncIterator]: () => document[Symbol.asyncIterator](),
      close: () => document.close(),
      rows: this,
    };
    return new ReadOnceBody(stream, -1, this.#reader);
  }

  async keys(): Promise<string[]> {
    const keys: string[] = [];
    for await (const { key } of this) keys.push(key);
    return keys;
  }

  async forEach(visit: (row: QueryRow) => void | Promise<void>): Promise<void> {
    for await (const row of this) await visit(row);
  }

  close(): Promise<void> {
    return this.#close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
