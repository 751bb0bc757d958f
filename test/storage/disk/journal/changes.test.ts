/** The order of changes while segments move from the overlay into SQLite between any two reads. */
import { setImmediate as yieldToEventLoop } from "node:timers/promises";
import { afterEach, expect, test } from "vitest";
import type { SegmentCheckpointer } from "../../../../src/storage/disk/journal/checkpointer.ts";
import { Overlay } from "../../../../src/storage/disk/journal/overlay.ts";
import { checkpointSegment } from "../../../../src/storage/disk/journal/recovery.ts";
import { CleanUps, openJournal, put } from "./journal-fixture.ts";

const cleanUps = new CleanUps();
afterEach(() => cleanUps.run());

test("a reader that follows the changes misses none while segments are checkpointed", async () => {
  const directory = cleanUps.directory("changes");
  const rows = cleanUps.rows(directory);
  let checkpointed = 0;
  const checkpointer: SegmentCheckpointer = {
    checkpoint: async (file) => {
      // Into SQLite first, out of the overlay some turns later: reads in between see both.
      checkpointSegment(file, rows);
      checkpointed += 1;
      for (let turns = 0; turns < checkpointed % 4; turns += 1) await yieldToEventLoop();
    },
    stop: async () => undefined,
  };
  const { store } = await openJournal({ directory, rows, checkpointer, segmentBytes: 4_096 });
  const truth = new Map<string, string>();
  const seen = new Map<string, string>();
  let cursor: string | undefined;
  const read = async (limit: number): Promise<boolean> => {
    const page = await store.changesSince?.(cursor, limit);
    for (const { name, bytes } of page?.objects ?? []) {
      const text = Buffer.from(bytes).toString();
      expect(Number(text)).toBeGreaterThan(Number(seen.get(name) ?? -1));
      seen.set(name, text);
    }
    cursor = page?.cursor;
    return page?.more === true;
  };
  for (let round = 0; round < 600; round += 1) {
    const name = `k/ns/${(round * 7) % 23}`;
    truth.set(name, String(round));
    await Promise.all([put(store, name, String(round)), put(store, `q/${round % 5}`, "queue")]);
    if (round % 3 === 0) await read(1 + (round % 5));
  }
  while (await read(3));
  expect(checkpointed).toBeGreaterThan(5);
  expect(Object.fromEntries(seen)).toEqual(Object.fromEntries(truth));
  const again = await store.changesSince?.(cursor, 1_000);
  expect(again?.objects).toEqual([]);
  await store.close();
});

test("the order of changes has each name once, and not those that were checkpointed", () => {
  const overlay = new Overlay(10);
  const add = (name: string, seq: number) => overlay.add({ name, seq, bytes: undefined });
  const after = (seq: number) => [...overlay.changesAfter(seq)].map((entry) => entry.seq);
  for (let seq = 11; seq <= 30; seq += 1) add(seq % 2 === 0 ? `k/a/${seq % 5}` : "q/x", seq);
  expect(overlay.lastSeq).toBe(30);
  expect(after(0)).toEqual([22, 24, 26, 28, 30]);
  overlay.drop(["k/a/2", "k/a/4", "k/a/0", "q/x"], 25);
  expect(after(0)).toEqual([26, 28, 30]);
  add("k/a/1", 32);
  expect(after(26)).toEqual([28, 30, 32]);
  expect(overlay.get("q/x")?.seq).toBe(29);
});
