/** A store whose bodies end with one large chunk and are slow to close. */
import { setTimeout as sleep } from "node:timers/promises";
import type { BodyStream, Store } from "../../src/ports/store.ts";
import { storeWith } from "../../src/storage/decorators/store-with.ts";

/** Milliseconds a body takes to be closed: long enough for a connection to break meanwhile. */
const closeMs = 10;

/** @param open holds the bodies that were opened and not closed */
export function slowBodies(inner: Store, open: Set<BodyStream>): Store {
  return storeWith(inner, {
    async getStream(name, signal) {
      const found = await inner.getStream(name, signal);
      if (found === undefined) return undefined;
      const { size, body } = found;
      open.add(body);
      const close = async (): Promise<void> => {
        await sleep(closeMs);
        await body.close();
        open.delete(body);
      };
      async function* pieces(): AsyncGenerator<Uint8Array> {
        try {
          const all: Uint8Array[] = [];
          for await (const chunk of body) all.push(chunk);
          const whole = Buffer.concat(all);
          yield whole.subarray(0, size / 4);
          yield whole.subarray(size / 4);
        } finally {
          await close();
        }
      }
      return { size, body: { [Symbol.asyncIterator]: pieces, close } };
    },
  });
}
