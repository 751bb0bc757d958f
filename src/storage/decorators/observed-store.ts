import type { Store } from "../../ports/store.ts";
import type { Tracing } from "../../ports/tracing.ts";
import { storeWith } from "./store-with.ts";

export interface StoreCall {
  readonly verb:
    | "get"
    | "getMany"
    | "getStream"
    | "apply"
    | "putStream"
    | "deleteStream"
    | "list"
    | "scan"
    | "listStreams"
    | "changes";
  /** The name or prefix that the call is about; the first one if there are several. */
  readonly name: string;
}

/** Wraps a store call and returns its result. */
export type AroundStoreCall = <T>(call: StoreCall, run: () => Promise<T>) => Promise<T>;

/** Passes the store's calls through `around`, for metrics and traces. */
export function observedStore(inner: Store, around: AroundStoreCall): Store {
  const { changesSince, writtenSince } = inner;
  return storeWith(inner, {
    get: (name, ...more) => around({ verb: "get", name }, () => inner.get(name, ...more)),
    getMany: (names, ...more) =>
      around({ verb: "getMany", name: names[0] ?? "" }, () => inner.getMany(names, ...more)),
    getStream: (name, ...more) =>
      around({ verb: "getStream", name }, () => inner.getStream(name, ...more)),
    apply: (batch) =>
      around({ verb: "apply", name: batch[0]?.name ?? "" }, () => inner.apply(batch)),
    putStream: (name, ...more) =>
      around({ verb: "putStream", name }, () => inner.putStream(name, ...more)),
    deleteStream: (name) => around({ verb: "deleteStream", name }, () => inner.deleteStream(name)),
    list: (name, page) => around({ verb: "list", name }, () => inner.list(name, page)),
    scan: (name, page) => around({ verb: "scan", name }, () => inner.scan(name, page)),
    listStreams: (name, page) =>
      around({ verb: "listStreams", name }, () => inner.listStreams(name, page)),
    ...(changesSince && {
      changesSince: (...args) =>
        around({ verb: "changes", name: "" }, () => changesSince.apply(inner, args)),
    }),
    ...(writtenSince && {
      writtenSince: (name, cursor) =>
        around({ verb: "changes", name }, () => writtenSince.call(inner, name, cursor)),
    }),
  });
}

/**
 * Creates a span for each store call made inside another span. Background calls (sweeps, index
 * publications) are not traced: each would be a trace of its own, and they are many.
 */
export function tracedStoreCalls(tracing: Tracing): AroundStoreCall {
  return ({ verb, name }, run) => {
    const above = tracing.active();
    if (above === undefined) return run();
    const attributes = {
      "lockd.sys": "storage.backend.core",
      "lockd.storage.operation": verb,
      "lockd.storage.namespace": namespaceOf(name),
      "lockd.correlation_id": above.correlationId ?? "",
    };
    const start = { name: `lockd.storage.${verb}`, kind: "internal", attributes } as const;
    return tracing.within(start, async (span) => {
      span.event("lockd.storage.begin");
      try {
        return await run();
      } finally {
        span.event("lockd.storage.end");
      }
    });
  };
}

/** Objects are named `<kind>/<namespace>/...`; those of transactions (`t/<id>`) belong to none. */
function namespaceOf(name: string): string {
  const [, namespace = "", rest] = name.split("/", 3);
  return rest === undefined ? "" : namespace;
}
