/** The benchmarks of processes, a used store, a burst and a slow disk run. No time is asserted. */
import { execFile } from "node:child_process";
import path from "node:path";
import { promisify } from "node:util";
import { expect, test, vi } from "vitest";
import { checkCounters, checkStarts } from "../../bench/processes/phases.ts";
import { ratioTable } from "../../bench/processes/tables.ts";
import { scratchDirectory, startLockd } from "../../bench/support/children.ts";
import { compileSlowSyncs, delayedSyncsPerWrite } from "../../bench/support/slow-syncs.ts";
import { needsProgram } from "../support/needs.ts";
import { checkoutOf, lastRelease } from "../support/releases.ts";

// Each script starts several programs, one after another.
vi.setConfig({ testTimeout: 180_000 });

async function outputOf(script: string, words: readonly string[]): Promise<string> {
  const file = path.join(import.meta.dirname, "../../bench", script);
  const all = ["--no-warnings", file, "--rounds=1", ...words];
  return (await promisify(execFile)(process.execPath, all)).stdout;
}

test("a lost update, a doubled job and a missing job each fail a measurement", () => {
  const locks = [{ key: "a" }, { key: "a" }];
  checkCounters(locks, { a: 2 });
  expect(() => checkCounters(locks, { a: 1 })).toThrow("the counter of a differs");
  checkStarts([{ n: 1 }, { n: 0 }], 2);
  expect(() => checkStarts([{ n: 0 }, { n: 0 }], 2)).toThrow("a job ran twice");
  expect(() => checkStarts([{ n: 0 }], 2)).toThrow("job 1 did not run");
});

test("a ratio is the median of the rounds' own ratios, and a missed target is named", () => {
  const roundOf = (own: number, other: number) => ({
    serverless: { 10: { jobsPerSecond: own } },
    other: { 10: { jobsPerSecond: other } },
  });
  const titles = new Map([
    ["serverless", "new"],
    ["other", "old"],
  ] as const);
  const rounds = [roundOf(100, 400), roundOf(400, 800), roundOf(900, 100)];
  expect(ratioTable({ titles, counts: [10], rounds })).toContain(
    "| jobs a second, against old | 0.5× (0.25–9) | 1× | ≥ 0.97×: MISSED |",
  );
});

test("several processes run on PostgreSQL, with statements and claims counted", async (context) => {
  needsProgram("/usr/lib/postgresql/*/bin/initdb", context);
  const printed = await outputOf("processes.ts", [
    "--only=serverless,other",
    `--other-build=${import.meta.dirname}`,
    "--processes=2",
    "--seconds=0.1",
    "--warm-up=0.1",
    "--jobs=20",
  ]);
  expect(printed).toContain(`skipped: no lockd is built in ${import.meta.dirname};`);
  expect(printed).toMatch(/^\| statements for a lock \| [1-9]/m);
  // This line is missing if the engine's function is no longer found under its name.
  expect(printed).toMatch(/^\| wasted claims for a job \| \d/m);
  expect(printed).toContain("| enqueue to start, median ms |");
});

test("a used store is compared with a release", async (context) => {
  needsProgram("/usr/lib/postgresql/*/bin/initdb", context);
  await checkoutOf(lastRelease);
  const printed = await outputOf("used-store.ts", ["--only=postgres", "--keys=9", "--locks=8"]);
  expect(printed).toMatch(/statements for a lock +[1-9]/);
  expect(printed).toMatch(/cold lockd run +[1-9]/);
});

test("a burst runs over mutual TLS", async () => {
  const printed = await outputOf("burst.ts", ["--only=this", "--calls=20", "--lanes=5"]);
  expect(printed).toContain("| lockd | 5 at a time | 20 |");
  expect(printed).toContain("| all at once | 20 |");
});

test("a row runs on a slow disk", async (context) => {
  needsProgram("cc", context);
  const words = ["work-off", "--only=embedded", "--jobs=2", "--messages=10"];
  expect(await outputOf("slow-disk.ts", words)).toContain("embedded lockd: slowed by 1.5 ms");
});

test("a server counts as slowed only if each write meets a delayed sync", async (context) => {
  needsProgram("cc", context);
  const syncs = compileSlowSyncs(1);
  const perWriteOn = (store: string) => {
    const service = () => startLockd(store, [], { LD_PRELOAD: syncs.library });
    return delayedSyncsPerWrite(syncs, { service, cycle: "modify", writes: 1 });
  };
  expect(await perWriteOn(`disk://${scratchDirectory()}`)).toBeGreaterThanOrEqual(1);
  expect(await perWriteOn("mem://")).toBeLessThan(1);
});
