/**
 * Crashes a transaction over two keys, attachments and a message at every step, and its recovery at
 * every step too. It must take effect fully or not at all, leave nothing behind, and be unchanged
 * by one more recovery.
 */
import { describe, expect, test } from "vitest";
import { bankMutants, recoveryMutant } from "../bank/mutants.ts";
import type { Mutant } from "../mutant.ts";
import { txnMutants } from "../txn/mutants.ts";
import { enumerateDeaths } from "./enumerate.ts";

const stores = [
  ["a disk of its own", { exclusive: true }],
  ["a shared store", { exclusive: false }],
] as const;

/** All leases of the transaction have expired by then. */
const lateMs = 60_000;

/**
 * The smallest batch that always takes the dequeue, which cannot be split: the message, the record
 * and the marker of its transaction, and two conditions on the settings of the queue.
 */
const batchStepsMax = 5;

const timeoutMs = 120_000;

describe.each(stores)("%s", (_name, store) => {
  test.each(["ack", "release", "decide"] as const)(
    "ending with %s takes one plan and leaves nothing to recover",
    async (end) => {
      const sum = await enumerateDeaths({ ...store, end, downMs: 0 }, { inRecoveryToo: true });
      expect(sum.failures).toEqual([]);
      expect(sum.committed).toBeGreaterThan(5);
      expect(sum.undone).toBeGreaterThan(10);
      expect(sum.secondDeaths).toBe(0);
    },
    timeoutMs,
  );

  test(
    "a coordinator's stepwise commit stays atomic when its recovery crashes too",
    async () => {
      const mode = { ...store, end: "term", downMs: 0 } as const;
      const sum = await enumerateDeaths(mode, { inRecoveryToo: true });
      expect(sum.failures).toEqual([]);
      expect(sum.committed).toBeGreaterThan(20);
      expect(sum.secondDeaths).toBeGreaterThan(10);
    },
    timeoutMs,
  );

  test.each([
    ["ack", 0],
    ["release", 0],
    ["ack", lateMs],
  ] as const)(
    "a commit by %s in several batches stays atomic, also for readers, after %i ms of downtime",
    async (end, downMs) => {
      const mode = { ...store, end, downMs, batchStepsMax };
      const sum = await enumerateDeaths(mode, { inRecoveryToo: true });
      expect(sum.failures).toEqual([]);
      expect(sum.split).toBeGreaterThan(10);
      expect(sum.secondDeaths).toBeGreaterThan(10);
    },
    timeoutMs,
  );

  test(
    "a rollback in several batches never commits",
    async () => {
      const mode = { ...store, end: "rollback", downMs: 0, batchStepsMax } as const;
      const sum = await enumerateDeaths(mode, { inRecoveryToo: true });
      expect(sum.failures).toEqual([]);
      expect(sum.secondDeaths).toBeGreaterThan(10);
      expect(sum.committed).toBe(0);
    },
    timeoutMs,
  );

  test.each(["rollback", "nack"] as const)(
    "ending with %s never commits",
    async (end) => {
      const sum = await enumerateDeaths({ ...store, end, downMs: 0 }, { inRecoveryToo: true });
      expect(sum.failures).toEqual([]);
      expect(sum.runs).toBeGreaterThan(25);
      expect(sum.committed).toBe(0);
    },
    timeoutMs,
  );

  test(
    "a commit stays atomic when the server is down until its leases expire",
    async () => {
      const sum = await enumerateDeaths(
        { ...store, end: "ack", downMs: lateMs },
        { inRecoveryToo: true },
      );
      expect(sum.failures).toEqual([]);
      expect(sum.secondDeaths).toBeGreaterThan(40);
    },
    timeoutMs,
  );
});

/** Mutants whose bug shows without a second client. */
const visible = new Set([
  "attachment promoted before the decision",
  "deletion forgotten by the commit",
  "ack applied on rollback",
  "message forgotten by the commit",
  "recovery skips the message",
  "a participant is skipped",
]);

const mutants = [...bankMutants, recoveryMutant, ...txnMutants].filter(({ name }) =>
  visible.has(name),
);

test("every listed mutant exists", () => expect(mutants).toHaveLength(visible.size));

test.each(mutants.map((mutant): readonly [string, Mutant] => [mutant.name, mutant]))(
  "found by crash enumeration: %s",
  async (_name, mutant) => {
    let failures = 0;
    for (const end of ["ack", "rollback", "term"] as const) {
      for (const [, store] of stores) {
        const mode = { ...store, end, downMs: 0 };
        failures += (await enumerateDeaths(mode, { mutant, inRecoveryToo: false })).failures.length;
        if (failures > 0) return;
      }
    }
    expect(failures).toBeGreaterThan(0);
  },
  timeoutMs,
);
