/** Fetches the next small bodies of a backup at once, where each of them costs a round trip. */

import { oneChunk } from "../keys/state/body-intake.ts";
import type { NamedObject, ObjectStream, Snapshot } from "../ports/store.ts";
import { unlessDamaged } from "../store-failure.ts";
import { kindOf } from "./stored-kinds.ts";

/** How far it looks ahead; a larger body is read when its turn has come. */
const recordsMax = 500;
const bodiesMax = 16;
const bodyBytesMax = 1024 * 1024;

export interface BackupSource extends Pick<Snapshot, "getStream"> {
  /** The same records; the bodies of each have to be asked for before the next is taken. */
  records(all: AsyncIterable<NamedObject>): AsyncIterable<NamedObject>;
}

export function readingAhead(inner: Snapshot): BackupSource {
  const fetched = new Map<string, Promise<Buffer | undefined>>();
  const toFetch: string[] = [];

  async function fetchSmall(name: string): Promise<Buffer | undefined> {
    const found = await inner.getStream(name);
    try {
      if (found === undefined || found.size > bodyBytesMax) return undefined;
      return Buffer.concat(await Array.fromAsync(found.body, (chunk) => Buffer.from(chunk)));
    } finally {
      await found?.body.close();
    }
  }

  function fetchMore(): void {
    for (const name of toFetch.splice(0, bodiesMax - fetched.size)) {
      // A failure comes again, and is reported, when the body is read in its turn.
      fetched.set(
        name,
        fetchSmall(name).catch(() => undefined),
      );
    }
  }

  return {
    async *records(source: AsyncIterable<NamedObject>): AsyncGenerator<NamedObject> {
      const waiting: NamedObject[] = [];
      for await (const record of source) {
        const read = unlessDamaged(() => kindOf(record.name)?.bodies(record) ?? []);
        if ("value" in read) toFetch.push(...read.value);
        fetchMore();
        waiting.push(record);
        while (waiting.length > recordsMax || (toFetch.length > 0 && waiting.length > 0)) {
          yield* waiting.splice(0, 1);
        }
      }
      yield* waiting;
    },
    async getStream(name: string): Promise<ObjectStream | undefined> {
      const bytes = await fetched.get(name);
      fetched.delete(name);
      fetchMore();
      if (bytes === undefined) return inner.getStream(name);
      const chunks = () => oneChunk(bytes)[Symbol.asyncIterator]();
      return {
        size: bytes.length,
        body: { [Symbol.asyncIterator]: chunks, close: async () => {} },
      };
    },
  };
}
