/** Which writes share a frame, and so a sync. */
import { afterEach, expect, test, vi } from "vitest";
import {
  absent,
  CleanUps,
  openJournal,
  outcomeOf,
  put,
  putStep,
  textOf,
} from "./journal-fixture.ts";
import { RecordingFiles } from "./recording-files.ts";

const cleanUps = new CleanUps();
afterEach(() => cleanUps.run());

async function open() {
  const directory = cleanUps.directory("grouping");
  const files = new RecordingFiles(() => undefined);
  const rows = cleanUps.rows(directory);
  const { store } = await openJournal({ directory, rows, files, segmentBytes: 64 * 1024 });
  cleanUps.add(() => store.close());
  files.log.length = 0;
  const entriesOfFrames = (): number[] =>
    files.log.flatMap(({ operation }) =>
      operation.kind === "writeSynced" ? [operation.bytes.readUInt32LE(12)] : [],
    );
  const writeMany = (length: number): Promise<string[]> =>
    Promise.all(Array.from({ length }, (_, n) => outcomeOf(put(store, `a${n}`, `${n}`))));
  return { store, rows, entriesOfFrames, writeMany };
}

test("the writes of one turn of the event loop share a frame", async () => {
  const { entriesOfFrames, writeMany } = await open();
  const first = writeMany(3);
  await new Promise((resolve) => process.nextTick(resolve));
  await Promise.all([first, writeMany(100)]);
  expect(entriesOfFrames()).toEqual([103]);
});

test("a write that still waits for its frame is made by closing", async () => {
  const { store, rows, writeMany } = await open();
  const outcomes = writeMany(1);
  await store.close();
  expect(await outcomes).toEqual(["applied"]);
  expect(await textOf(rows, "a0")).toBe("0");
});

test("a name read as absent is created without a second lookup, and only once", async () => {
  const { store, rows } = await open();
  const create = () => outcomeOf(store.apply([putStep("a", "1", absent)]));
  const lookups = vi.spyOn(rows, "tagOf");
  expect(await store.get("a")).toBeUndefined();
  const first = create();
  // Still absent for readers, as the write is not durable yet.
  expect(await store.get("a")).toBeUndefined();
  expect([await first, lookups.mock.calls]).toEqual(["applied", []]);
  // Only SQLite has it after that.
  await (await store.snapshot()).close();
  expect([await create(), lookups.mock.calls]).toEqual(["conflict", [["a"]]]);
});
