/** What every store that others may write to promises of `writtenSince`. */
import { expect, test } from "vitest";
import { recentWritesMin } from "../../src/ports/recent-writes.ts";
import { type BatchStep, batchStepsMax, type Store } from "../../src/ports/store.ts";

const when = { kind: "any" } as const;
const put = (name: string): BatchStep => ({ kind: "put", name, bytes: Buffer.from("x"), when });
const remove = (name: string): BatchStep => ({ kind: "delete", name, when });

export function writtenNamesCases(current: () => Store): void {
  const since = async (prefix: string, cursor?: number) => {
    const written = await current().writtenSince?.(prefix, cursor);
    if (written === undefined) throw new Error("long queues need writtenSince");
    return written;
  };

  test("the names written since a cursor are all puts and deletes of a prefix", async () => {
    const store = current();
    if (store.capabilities.exclusive && store.writtenSince === undefined) return;
    await store.apply([put("m/a/old"), put("m/a/kept")]);
    const first = await since("m/a/");
    expect(first.names).toBeUndefined();
    const many = Array.from({ length: 200 }, (_, at) => `m/a/${String(at).padStart(30, "0")}`);
    await store.apply([put("t/unrelated")]);
    await store.apply([...many.map(put), put("m/b/other")]);
    await store.apply([remove("m/a/old")]);
    const second = await since("m/a/", first.cursor);
    expect(second.names?.toSorted()).toEqual([...many, "m/a/old"]);
    expect((await since("m/a/", second.cursor)).names).toEqual([]);
  });
}

/** Writes until a cursor is too old. It takes long, so it is not part of every store's suite. */
export async function expectBoundedHistory(store: Store): Promise<void> {
  const batch = Array.from({ length: batchStepsMax }, (_, at) => put(`m/a/${at}`));
  const write = () =>
    Promise.all(Array.from({ length: recentWritesMin / batchStepsMax }, () => store.apply(batch)));
  const old = await store.writtenSince?.("m/", undefined);
  await write();
  const recent = await store.writtenSince?.("m/", old?.cursor);
  expect(recent?.names?.length).toBe(recentWritesMin);
  await write();
  expect((await store.writtenSince?.("m/", recent?.cursor))?.names?.length).toBe(recentWritesMin);
  expect(await store.writtenSince?.("m/", old?.cursor)).toMatchObject({ names: undefined });
}
