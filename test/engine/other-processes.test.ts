/** Whom a freed key wakes among the waiters of other processes. */
import { expect, test } from "vitest";
import { OtherProcesses } from "../../src/engine/keys/leases/other-processes.ts";
import type { ListedWaiter } from "../../src/ports/waiter-registry.ts";
import { ManualClock } from "../support/manual-clock.ts";

test.each([
  ["a key wakes the process that has waited longest", undefined, ["first"]],
  ["a semaphore wakes as many as it has slots, in their order", 2, ["first", "second"]],
])("%s", (_title, slots, expected) => {
  const since = { second: 20, last: 40, first: 10, third: 30 };
  const waiters = Object.entries(since).map(([owner, sinceUnixMs]) => ({
    name: "k",
    slots,
    owner,
    sinceUnixMs,
  }));
  const woken: string[] = [];
  const registry = {
    publish() {},
    others: () => new Map([["k", waiters]]),
    wake: ({ owner }: ListedWaiter) => void woken.push(owner),
  };
  new OtherProcesses(registry, new ManualClock(), () => []).wakeFirst("k", "k");
  expect(woken).toEqual(expected);
});
