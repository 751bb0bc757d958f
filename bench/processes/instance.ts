/**
 * One instance of an application, as a program that runs its parent's orders: see fleet.ts.
 *
 * node bench/processes/instance.ts TARGET_AS_JSON
 */
import { setTimeout as sleep } from "node:timers/promises";
import { fill } from "../peers/everyday-loads.ts";
import type { JobQueue } from "../peers/job-queues.ts";
import { pad } from "../support/cycles.ts";
import { inLanes } from "../support/in-lanes.ts";
import { machineMs } from "../support/median.ts";
import { openApplication } from "./applications.ts";
import type { Claims } from "./wasted-claims.ts";

export interface Lock {
  readonly key: string;
  readonly tookMs: number;
}

export interface Start {
  /** The number of the job. */
  readonly n: number;
  readonly atMs: number;
}

process.once("disconnect", () => process.exit(1));
const application = await openApplication(JSON.parse(process.argv[2] ?? ""));

let queue: JobQueue;
let starts: Start[] = [];
let stopWorkers: () => Promise<void>;

const orders = {
  /** Each caller locks without a pause. It uses a key twice: to create it, and to change it. */
  async lock(prefix: string, callers: number, seconds: number): Promise<Lock[]> {
    const endMs = machineMs() + seconds * 1000;
    const locks: Lock[] = [];
    const caller = async (lane: number): Promise<void> => {
      for (let round = 0; round === 0 || machineMs() < endMs; round += 1) {
        const key = `${prefix}/${process.pid}/${lane}/${Math.floor(round / 2)}`;
        const fromMs = machineMs();
        await application.countUp(key);
        locks.push({ key, tookMs: machineMs() - fromMs });
      }
    };
    await Promise.all(Array.from({ length: callers }, (_, lane) => caller(lane)));
    return locks;
  },

  async read(keys: readonly string[]): Promise<Record<string, number>> {
    const counters: Record<string, number> = {};
    await inLanes(keys, 200, async (key) => {
      counters[key] = await application.read(key);
    });
    return counters;
  },

  /** The following orders are about this queue. */
  async openQueue(name: string): Promise<void> {
    queue = await application.queue(name);
    starts = [];
    Object.assign(application.claims, { tried: 0, wasted: 0 });
  },

  fill: (count: number): Promise<void> => fill(queue, count),

  /** Enqueues at random moments, without waiting for earlier calls. @returns each call's start */
  async enqueueAtRate(count: number, perSecond: number): Promise<number[]> {
    const calledAtMs: number[] = [];
    const calls: Promise<unknown>[] = [];
    for (let n = 0, dueMs = machineMs(); n < count; n += 1) {
      dueMs -= (Math.log(1 - Math.random()) * 1000) / perSecond;
      await sleep(Math.max(0, dueMs - machineMs()));
      calledAtMs.push(machineMs());
      calls.push(queue.add({ n, pad }));
    }
    await Promise.all(calls);
    return calledAtMs;
  },

  async startWorkers(): Promise<void> {
    stopWorkers = await queue.work(({ n }) => void starts.push({ n, atMs: machineMs() }));
  },

  countStarts: async (): Promise<number> => starts.length,

  async stopWorkers(): Promise<{ starts: Start[]; claims: Claims }> {
    await stopWorkers();
    return { starts, claims: application.claims };
  },

  countStored: (): Promise<number> => queue.count(),
};

export type Orders = typeof orders;

// A failure is an unhandled rejection, which ends this process and so tells the parent.
process.on("message", async ([name, ...words]: [keyof Orders, ...unknown[]]) => {
  process.send?.({ result: await Reflect.apply(orders[name], undefined, words) });
});
process.send?.({});
