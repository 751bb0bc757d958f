/**
 * `npm run soak` (a minute) and `npm run soak:long` (an hour). Needs `npm run build` before. Ends
 * with 1 when anything is left over, or memory grows; a short run only bounds how much it may.
 */
import { parseArgs } from "node:util";
import { setup as useOwnCaches } from "../support/caches.ts";
import { describeMemory, growth, slopePerHour } from "./slope.ts";
import { type SoakReport, soak } from "./soak.ts";

const { values } = parseArgs({
  options: {
    seconds: { type: "string", default: "60" },
    /** Allowed heap growth in per cent per hour. Meaningful only for runs of about an hour. */
    "slope-max": { type: "string" },
  },
});

/** Allowed heap growth factor in a short run, after its warm-up. */
const growthMax = 1.5;

/** A worker that waits may still refer to its last job, which has five pieces of work. */
const keptMax = 5;

/** Leftovers that are named; the rest is only counted. */
const namedMax = 20;

const log = (text: string): void => console.log(`soak: ${text}`);

/** Counts the leftovers by kind of problem. */
function kindsOf(left: readonly string[]): string {
  const kinds = new Map<string, number>();
  for (const text of left) {
    const kind = text.slice(text.indexOf(": ") + 2);
    kinds.set(kind, (kinds.get(kind) ?? 0) + 1);
  }
  return listed([...kinds].map(([kind, count]) => [`"${kind}"`, count]));
}

/** The problems of a report, one sentence each. */
function problemsOf({ left, memory, counts, kept }: SoakReport): readonly string[] {
  const problems = left.slice(0, namedMax).map((text) => `left over: ${text}`);
  if (left.length > namedMax) problems.push(`left over in all: ${kindsOf(left)}`);
  for (const [what, count] of Object.entries(counts)) {
    if (count === 0) problems.push(`nothing was ${what}: no soak of that`);
  }
  if (kept > keptMax) problems.push(`the client keeps ${kept} pieces of finished work`);
  const limit = values["slope-max"];
  const slope = slopePerHour(memory.heapUsed) ?? Number.POSITIVE_INFINITY;
  if (limit !== undefined && slope > Number(limit)) {
    problems.push(`the heap grows by ${slope.toFixed(2)} % an hour, above ${limit}`);
  }
  const grown = growth(memory.heapUsed);
  if (grown > growthMax) problems.push(`the heap grew to ${grown.toFixed(2)} times its size`);
  return problems;
}

useOwnCaches();
const report = await soak({ seconds: Number(values.seconds), log });
const { counts, memory, refusals } = report;

function listed(entries: Iterable<readonly [string, number]>): string {
  return [...entries].map(([what, count]) => `${count} ${what}`).join(", ");
}

log(listed(Object.entries(counts)));
log(`the client keeps ${report.kept} pieces of finished work`);
log(`refused: ${listed(refusals)}`);
const { heapUsed, external, rss } = memory;
const used = [
  describeMemory("heap", heapUsed),
  describeMemory("external", external),
  describeMemory("resident", rss),
];
log(`after collections: ${used.join(", ")}; the slopes of a short run are mostly noise`);
const problems = problemsOf(report);
for (const problem of problems) log(`FAILED: ${problem}`);
console.log(`soak: ${problems.length === 0 ? "passed" : "failed"}`);
process.exitCode = problems.length === 0 ? 0 : 1;
