/** What metrics and traces see of a store. */
import { expect, test } from "vitest";
import type { WriteBatch } from "../../src/ports/store.ts";
import type { RunningSpan, SpanStart, Tracing } from "../../src/ports/tracing.ts";
import {
  observedStore,
  type StoreCall,
  tracedStoreCalls,
} from "../../src/storage/decorators/observed-store.ts";
import { MemoryStore } from "../../src/storage/memory/memory-store.ts";

const batch: WriteBatch = [
  { kind: "put", name: "a", bytes: Buffer.from("1"), when: { kind: "absent" } },
  { kind: "put", name: "b", bytes: Buffer.from("22"), when: { kind: "absent" } },
];

test("observed: every read and write is wrapped, including getMany", async () => {
  const calls: StoreCall[] = [];
  const store = observedStore(new MemoryStore(), (call, run) => {
    calls.push(call);
    return run();
  });
  await store.apply(batch);
  const found = await store.getMany(["b", "a", "c"]);
  expect(found.map((one) => one?.bytes.length)).toEqual([2, 1, undefined]);
  await store.getMany([]);
  await store.get("a");
  expect(calls).toEqual([
    { verb: "apply", name: "a" },
    { verb: "getMany", name: "b" },
    { verb: "getMany", name: "" },
    { verb: "get", name: "a" },
  ]);
});

test.each([
  ["k/billing/orders/1", "billing"],
  ["t/dc2n19irpqc3go6bsp70", ""],
  ["td/dc2n19irpqc3go6bsp70", ""],
  ["t", ""],
  ["", ""],
])("traced: the object %j is of namespace %j", async (name, namespace) => {
  const starts: SpanStart[] = [];
  const span = { event: () => {} } as unknown as RunningSpan;
  const tracing = {
    active: () => ({ correlationId: "c" }),
    within: (start: SpanStart, run: (within: RunningSpan) => Promise<unknown>) => {
      starts.push(start);
      return run(span);
    },
  } as unknown as Tracing;
  await tracedStoreCalls(tracing)({ verb: "get", name }, async () => {});
  expect(starts.map(({ attributes }) => attributes["lockd.storage.namespace"])).toEqual([
    namespace,
  ]);
});
