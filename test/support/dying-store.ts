/** A store whose process dies before or after any write. */
import type { Store } from "../../src/ports/store.ts";
import { storeWith } from "../../src/storage/decorators/store-with.ts";

const dead = new Promise<never>(() => {});

/** Dies after `stepsMax` steps; from then on no call returns. */
export function dyingStore(inner: Store, stepsMax: number): Store {
  let steps = 0;
  const step = (): Promise<void> => {
    steps += 1;
    return steps > stepsMax ? dead : Promise.resolve();
  };
  const written = async <T>(write: () => Promise<T>): Promise<T> => {
    await step();
    const result = await write();
    // The write is applied, but the process may die before the call returns.
    await step();
    return result;
  };
  return storeWith(inner, {
    apply: (batch) => written(() => inner.apply(batch)),
    putStream: (...args) => written(() => inner.putStream(...args)),
  });
}
