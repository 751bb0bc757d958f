import { expect, test } from "vitest";
import { MemoryRecords } from "../../src/storage/memory/memory-records.ts";

test("a deleted key leaves nothing in memory", () => {
  const records = new MemoryRecords("test");
  records.write({ name: "k/default/order", seq: 1, bytes: Buffer.of(1) });
  records.write({ name: "k/default/order", seq: 2, bytes: undefined });
  expect([records.objects.size, records.changes.size]).toEqual([0, 0]);
});
