import { expect, test } from "vitest";
import { BusyMap } from "../../src/bytes/busy-map.ts";

test("entries that stay are kept, in order, while many others come and go", () => {
  const map = new BusyMap<number, string>();
  for (let key = 0; key < 20_000; key += 1) {
    map.set(key, `value ${key}`);
    if (key % 5_000 !== 0) map.delete(key);
  }
  expect([...map.values()]).toEqual(["value 0", "value 5000", "value 10000", "value 15000"]);
  expect([map.size, map.get(5_000), map.get(5_001)]).toEqual([4, "value 5000", undefined]);
});
