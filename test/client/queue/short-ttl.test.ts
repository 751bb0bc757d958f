import { expect, test, vi } from "vitest";
import { defineQueue, type LockdClient, openLockd } from "../../../src/index.ts";

const ttlMs = 1_000;
const ways: Record<string, (lockd: LockdClient, delayMs: number) => Promise<unknown>> = {
  enqueue: (lockd, delayMs) => lockd.enqueue("q", "x", { ttlMs, delayMs }),
  batch: (lockd, delayMs) => lockd.enqueueMany("q", [{ payload: "x", delayMs }], { ttlMs }),
  typed: (lockd, delayMs) => defineQueue(lockd, "q", { ttlMs }).enqueue({}, { delayMs }),
  transaction: (lockd, delayMs) =>
    lockd.transaction((tx) => tx.enqueue("q", "x", { ttlMs, delayMs })),
};

test.for(Object.entries(ways))("%s warns once of a delay beyond the TTL", async ([, send]) => {
  using warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  await using lockd = await openLockd({ store: "mem://" });
  await lockd.enqueue("q", "x", { ttlMs: 0, delayMs: 1 });
  await send(lockd, ttlMs - 1);
  expect(warn).not.toHaveBeenCalled();
  await send(lockd, ttlMs);
  await send(lockd, ttlMs);
  expect(warn.mock.calls).toEqual([[expect.stringContaining("never delivered"), "LockdWarning"]]);
});

test("each queue gets its own warning", async () => {
  using warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  await using lockd = await openLockd({ store: "mem://" });
  for (const queue of ["a", "b", "a"]) await lockd.enqueue(queue, "x", { ttlMs, delayMs: ttlMs });
  expect(warn).toHaveBeenCalledTimes(2);
});
