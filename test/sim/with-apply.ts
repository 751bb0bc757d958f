import type { Store } from "../../src/ports/store.ts";
import { storeWith } from "../../src/storage/decorators/store-with.ts";

export type Apply = Store["apply"];

/** The store with another `apply` and, if given, another `get`. */
export function withApply(
  store: Store,
  apply: Apply,
  get: Store["get"] = (name) => store.get(name),
): Store {
  const getMany: Store["getMany"] = (names) => Promise.all(names.map((name) => get(name)));
  return storeWith(store, { apply, get, getMany });
}
