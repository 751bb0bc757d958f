/**
 * One long-lived client for sustained.ts. It runs each workload that its parent names, and responds
 * with the rate.
 */
import assert from "node:assert/strict";
import { countUp, fill, oneJobCycle, workOffSome } from "../peers/everyday-loads.ts";
import { queueOf } from "../peers/job-queues.ts";
import { clientOf } from "../peers/library-loads.ts";

const lanes = 64;
const client = await clientOf(process.argv[2] ?? "");
const jobs = queueOf(client, "jobs", lanes);
const backlog = queueOf(client, "backlog", lanes);
const rounds = Array<number>(lanes).fill(0);
let added = 0;

async function inLanes(count: number, cycle: (lane: number) => Promise<void>): Promise<void> {
  let left = count;
  await Promise.all(
    rounds.map(async (_round, lane) => {
      while (left-- > 0) await cycle(lane);
    }),
  );
}

const workloads = {
  "with-lease": (count: number) =>
    inLanes(count, (lane) => {
      const round = rounds[lane] ?? 0;
      rounds[lane] = round + 1;
      return countUp(client, lane, round);
    }),
  "one-job": async (count: number) => {
    const { cycle, stop } = await oneJobCycle(jobs);
    await inLanes(count, cycle);
    await stop();
  },
  "add-jobs": async (count: number) => {
    await fill(backlog, count, added);
    added += count;
  },
  "work-off": (count: number) => workOffSome(backlog, count),
};

export interface Order {
  readonly workload: keyof typeof workloads;
  readonly count: number;
}

process.on("disconnect", () => void client.close());
process.on("message", async ({ workload, count }: Order) => {
  const from = performance.now();
  await workloads[workload](count);
  assert(process.send?.((count * 1_000) / (performance.now() - from)));
});
process.send?.(0);
