import { vi } from "vitest";
import { type Store, StoreFailure } from "../../src/ports/store.ts";
import type { Addition } from "../../src/ports/store-space.ts";

/** Returns a function that says which additions the store refuses from then on. */
export function refusing(store: Store): (...refused: readonly Addition[]) => void {
  const apply = store.apply.bind(store);
  return (...refused) => {
    vi.spyOn(store, "apply").mockImplementation(async (batch) => {
      const adds = batch.some(
        (one) => one.kind === "put" && one.adds && refused.includes(one.adds),
      );
      if (adds) throw new StoreFailure("full", "only the reserve is left");
      return apply(batch);
    });
  };
}
