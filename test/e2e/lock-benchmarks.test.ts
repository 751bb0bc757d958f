/** The benchmarks of locks run, and their figures mean what they say. No time is asserted. */
import { execFile } from "node:child_process";
import path from "node:path";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { contending } from "../../bench/peers/contended-loads.ts";

const script = path.join(import.meta.dirname, "../../bench/peers.ts");

/** Three callers of a counter without any lock, which stores a write only if `keeps` says so. */
function callersOf(keeps: (n: number) => boolean) {
  let state = { n: 0 };
  const workload = contending(() => ({
    update: async (change) => {
      const next = change(state);
      if (keeps(next.n)) state = next;
    },
    read: async () => state,
    close: () => {},
  }));
  return workload("", 3);
}

test("a caller that takes the lock again is no hand-over, and lowers the fairness", async () => {
  const lanes = await callersOf(() => true);
  for (const caller of [0, 0, 0, 1]) await lanes.cycles[caller]?.(0);
  await lanes.finish();
  const periodMs = performance.now();
  expect(lanes.contentionBetween?.(0, periodMs)).toEqual({
    handOversPerSecond: 2_000 / periodMs,
    fairness: 4 ** 2 / (3 * (3 ** 2 + 1 ** 2)),
  });
});

test("a lost update ends the measurement, also if it is the last", async () => {
  const lanes = await callersOf((n) => n < 2);
  for (const caller of [0, 1]) await lanes.cycles[caller]?.(0);
  await expect(lanes.finish()).rejects.toThrow("the counter differs from the turns");
  await expect(lanes.cycles[2]?.(0)).rejects.toThrow("two turns have read 1");
});

test("the rows that need no other service run, and a missing build is named", async () => {
  const { stdout } = await promisify(execFile)(process.execPath, [
    "--no-warnings",
    script,
    "contended-syncs",
    "directory-turns",
    "other-build",
    "--only=save-and-release,key-2",
    "--rounds=1",
    "--seconds=0.1",
    "--warm-up=0.1",
    `--other-build=${import.meta.dirname}`,
  ]);
  expect(stdout).toMatch(/contended-syncs +save-and-release +[1-9]\.\d\d +≤/);
  expect(stdout).toMatch(/directory-turns +key-2 +[\d.]+ +≤ 20/);
  expect(stdout).toContain(`skipped: no lockd is built in ${import.meta.dirname};`);
  expect(stdout).toMatch(/other-build +served \/ other +≥ 0\.97 +not measured/);
});
