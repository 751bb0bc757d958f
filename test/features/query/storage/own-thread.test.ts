/** Programs bundled into one file have no worker: the main thread writes the index. */
import { expect, test, vi } from "vitest";
import { openForWriting } from "../../../../src/features/query/storage/index-database.ts";
import { IndexedStore } from "./indexed-store.ts";

vi.mock("../../../../src/features/query/storage/index-database.ts", { spy: true });
vi.mock("../../../../src/storage/common/worker-thread.ts", async (original) => {
  return { ...(await original<object>()), findProgram: () => undefined };
});

test("indexes that publish concurrently in one thread do not block it", async () => {
  const indexed = await IndexedStore.onDisk("multi-process");
  for (let n = 0; n < 20; n += 1) {
    await indexed.put(`default:${n}`, `{"n":${n}}`, { apart: true });
  }
  const others = [indexed.openIndex(), indexed.openIndex()];
  await Promise.all([indexed.index, ...others].map((index) => index.flush("default")));
  // SQLite would wait for another writer by putting the whole thread to sleep.
  const sleepsMs = vi.mocked(openForWriting).mock.calls.map(([, , busyMs = 0]) => busyMs);
  expect(new Set(sleepsMs)).toEqual(new Set([0]));
  for (const other of others) await other.close();
  await indexed.close();
});
