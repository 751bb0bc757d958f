import { type Store, StoreFailure } from "../../ports/store.ts";

/** The store with some methods overridden; all others are delegated. */
export function storeWith(inner: Store, overrides: Partial<Store>): Store {
  return {
    label: inner.label,
    capabilities: inner.capabilities,
    encryption: inner.encryption,
    log: inner.log,
    get: (...args) => inner.get(...args),
    getMany: (...args) => inner.getMany(...args),
    getStream: (...args) => inner.getStream(...args),
    apply: (batch) => inner.apply(batch),
    putStream: (...args) => inner.putStream(...args),
    deleteStream: (name) => inner.deleteStream(name),
    list: (...args) => inner.list(...args),
    scan: (...args) => inner.scan(...args),
    listStreams: (...args) => inner.listStreams(...args),
    snapshot: () => inner.snapshot(),
    close: () => inner.close(),
    ...(inner.changesSince && { changesSince: inner.changesSince.bind(inner) }),
    ...(inner.writtenSince && { writtenSince: inner.writtenSince.bind(inner) }),
    ...(inner.watch && { watch: inner.watch.bind(inner) }),
    ...(inner.fatalFailure && { fatalFailure: inner.fatalFailure.bind(inner) }),
    ...(inner.space && { space: inner.space.bind(inner) }),
    ...overrides,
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
    apply: (batch) => (isClosed ? refused() : inner.apply(batch)),
    putStream: (...args) => (isClosed ? refused() : inner.putStream(...args)),
    /** Waits for earlier writes by making one more: batches are applied in order. */
    async close() {
      if (isClosed) return;
      isClosed = true;
      // A store that cannot be written has no writes in flight either.
      await writeNothing(inner);
    },
  });
}

/** Applies a batch that is written like any other, but changes no record. Never rejects. */
export async function writeNothing(store: Store): Promise<void> {
  const nothing = { kind: "delete", name: ".lockd/nothing", when: { kind: "any" } } as const;
  await store.apply([nothing]).catch(() => undefined);
}
