import { expect, test } from "vitest";
import { BusyMap, BusySet } from "../../../src/platform/bytes/busy-map.ts";

test("entries that stay are kept, in order, while many others come and go", () => {
  const map = new BusyMap<number, string>();
  for (let key = 0; key < 20_000; key += 1) {
    map.set(key, `value ${key}`);
    if (key % 5_000 !== 0) map.delete(key);
  }
  expect([...map.values()]).toEqual(["value 0", "value 5000", "value 10000", "value 15000"]);
  expect([map.size, map.get(5_000), map.get(5_001)]).toEqual([4, "value 5000", undefined]);
});

test("a set that is emptied while it is walked yields each item once", () => {
  const set = new BusySet<number>();
  const items = Array.from({ length: 100 }, (_, at) => at);
  for (const item of items) set.add(item);
  const walked: number[] = [];
  for (const item of set) {
    walked.push(item);
    set.delete(item);
  }
  expect([walked, set.size, set.has(0)]).toEqual([items, 0, false]);
});
