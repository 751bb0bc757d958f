/**
 * `npm run soak:islands`: an hour of mixed load on three islands with default timings, while their
 * servers are killed, frozen and cut off. Ends with 1 if a sum is wrong, a transaction stays in
 * doubt, or the heap of the server that is never killed grows. Needs `npm run build` before.
 */
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { parseArgs } from "node:util";
import { runIslandChaos } from "../chaos/island-chaos.ts";
import { describeMemory, type Sample, slopePerHour } from "./slope.ts";
import type { Memory } from "./soak-server.ts";

const { values } = parseArgs({
  options: {
    seconds: { type: "string", default: "3600" },
    seed: { type: "string", default: "1" },
    /** Allowed heap growth in per cent per hour. Meaningful only for runs of about an hour. */
    "slope-max": { type: "string", default: "5" },
  },
});
const log = (text: string): void => console.log(`soak: ${text}`);
const neverKilled = "c1";
const directory = mkdtempSync(path.join(tmpdir(), "lockd-soak-islands-"));
process.on("exit", () => rmSync(directory, { recursive: true }));
const disk = { store: "disk", servers: 1 } as const;
const endMs = performance.now() + Number(values.seconds) * 1_000;

log(
  await runIslandChaos({
    cluster: {
      islands: [disk, disk, disk],
      hasDefaultTimings: true,
      nodeOptions: ["--expose-gc", "--import", path.join(import.meta.dirname, "memory-probe.ts")],
      // Votes are deleted within the run, as they are after a day by default.
      env: { TEST_MEMORY_DIRECTORY: directory, LOCKD_TC_DECISION_RETENTION: "5m" },
    },
    seed: Number(values.seed),
    isOver: () => performance.now() > endMs,
    // Longer than an election.
    faultMsMax: 30_000,
    pauseMs: 200,
    neverKilled,
    log,
  }),
);

const lines = readFileSync(path.join(directory, neverKilled), "utf8").trimEnd().split("\n");
const measured = lines.map((line) => JSON.parse(line) as Memory & { atMs: number });
const samples = (kind: keyof Memory): Sample[] =>
  measured.map((one) => ({ atMs: one.atMs, bytes: one[kind] }));
const kinds = ["heapUsed", "external", "rss"] as const;
log(`${neverKilled}: ${kinds.map((kind) => describeMemory(kind, samples(kind))).join(", ")}`);
const isFlat = (slopePerHour(samples("heapUsed")) ?? Infinity) <= Number(values["slope-max"]);
log(isFlat ? "passed" : `FAILED: the heap grows by more than ${values["slope-max"]} % an hour`);
process.exitCode = isFlat ? 0 : 1;
