import { afterEach, expect, test } from "vitest";
import { nameBytesMax, recordBytesMax } from "../../../../src/ports/store.ts";
import { CleanUps, openJournal, put } from "./journal-fixture.ts";

const cleanUps = new CleanUps();
afterEach(() => cleanUps.run());

test("a write beyond a segment is refused, and the largest record still fits", async () => {
  const directory = cleanUps.directory("plan-size");
  const rows = cleanUps.rows(directory);
  const { store } = await openJournal({ directory, rows, segmentBytes: 8 * 1024 * 1024 });
  const refused = put(store, "long", "x".repeat(8 * 1024 * 1024));
  await expect(refused).rejects.toMatchObject({ kind: "too_large" });
  // With the bytes that encryption adds.
  const name = "n".repeat(nameBytesMax);
  await put(store, name, "x".repeat(recordBytesMax + 128));
  expect([await store.get("long"), (await store.get(name))?.bytes.length]).toEqual([
    undefined,
    recordBytesMax + 128,
  ]);
  await store.close();
});
