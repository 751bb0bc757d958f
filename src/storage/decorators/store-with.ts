import { type Store, StoreFailure } from "../../engine/ports/store.ts";

/** The store with some methods overridden; all others are delegated. */
export function storeWith(inner: Store, calls: Partial<Store>): Store {
  return {
    label: inner.label,
    capabilities: inner.capabilities,
    encryption: inner.encryption,
    log: inner.log,
    get: (...given) => inner.get(...given),
    getMany: (...given) => inner.getMany(...given),
    getStream: (...given) => inner.getStream(...given),
    apply: (plan) => inner.apply(plan),
    putStream: (...given) => inner.putStream(...given),
    deleteStream: (name) => inner.deleteStream(name),
    list: (...given) => inner.list(...given),
    scan: (...given) => inner.scan(...given),
    listStreams: (...given) => inner.listStreams(...given),
    snapshot: () => inner.snapshot(),
    close: () => inner.close(),
    ...(inner.changesSince && { changesSince: inner.changesSince.bind(inner) }),
    ...(inner.watch && { watch: inner.watch.bind(inner) }),
    ...calls,
  };
}

/**
 * A view of a store that its user can close while the store stays open for others. After `close`,
 * writes through the view are refused.
 */
export function keptOpen(inner: Store): Store {
  let isClosed = false;
  const refused = () => Promise.reject(new StoreFailure("closed", `${inner.label} was closed`));
  return storeWith(inner, {
    apply: (plan) => (isClosed ? refused() : inner.apply(plan)),
    putStream: (...given) => (isClosed ? refused() : inner.putStream(...given)),
    /** Waits for earlier writes by applying a no-op plan: plans are applied in order. */
    async close() {
      if (isClosed) return;
      isClosed = true;
      const nothing = { kind: "delete", name: ".lockd/nothing", when: { kind: "any" } } as const;
      // A store that cannot be written has no writes in flight either.
      await inner.apply([nothing]).catch(() => undefined);
    },
  });
}
