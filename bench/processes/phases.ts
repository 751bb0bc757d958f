/** What is measured on a fleet. Each phase ends by checking its counts. */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { machineMs, median, percentile99, sum } from "../support/median.ts";
import type { Fleet, Instance, Spent } from "./fleet.ts";
import type { Lock, Start } from "./instance.ts";

export interface Sizes {
  readonly seconds: number;
  readonly warmUpSeconds: number;
  /** Of locks, in each process. */
  readonly callers: number;
  /** In the backlog. */
  readonly jobs: number;
}

/** Of one contender, at one number of processes, in one round. */
export interface Figures {
  locksPerSecond?: number;
  lockStatements?: number;
  lockCpuMs?: number;
  lockP99Ms?: number;
  jobsPerSecond?: number;
  jobStatements?: number;
  jobCpuMs?: number;
  wastedClaims?: number;
  startMedianMs?: number;
  startP99Ms?: number;
}

const enqueuesPerSecond = 20;
const pollMs = 100;
const stallMsMax = 60_000;

/** @throws unless each counter equals the number of locks of its key */
export function checkCounters(
  locks: readonly Pick<Lock, "key">[],
  counters: Readonly<Record<string, number>>,
): void {
  for (const [key, ofKey] of Map.groupBy(locks, (lock) => lock.key)) {
    assert.equal(counters[key], ofKey.length, `the counter of ${key} differs from its locks`);
  }
}

/** @throws unless each of the jobs has started exactly once */
export function checkStarts(starts: readonly Pick<Start, "n">[], jobs: number): void {
  const numbers = new Set(starts.map(({ n }) => n));
  assert.equal(numbers.size, starts.length, "a job ran twice");
  for (let n = 0; n < jobs; n += 1) assert(numbers.has(n), `job ${n} did not run`);
}

function perItem(before: Spent, after: Spent, count: number): Spent {
  return {
    statements: (after.statements - before.statements) / count,
    cpuMs: (after.cpuMs - before.cpuMs) / count,
  };
}

/** Polls until nothing is left. @throws if the number stays the same for too long */
async function untilNone(what: string, countLeft: () => Promise<number>): Promise<void> {
  let last = { left: await countLeft(), sinceMs: machineMs() };
  while (last.left > 0) {
    assert(machineMs() - last.sinceMs < stallMsMax, `${last.left} ${what}`);
    await sleep(pollMs);
    const left = await countLeft();
    if (left !== last.left) last = { left, sinceMs: machineMs() };
  }
}

/** The time runs until the last call has ended, so that no slow call is left out. */
async function locks(fleet: Fleet, sizes: Sizes): Promise<Figures> {
  await fleet.askAll("lock", "warm-up", sizes.callers, sizes.warmUpSeconds);
  const before = await fleet.spent();
  const fromMs = machineMs();
  const taken = (await fleet.askAll("lock", "bench", sizes.callers, sizes.seconds)).flat();
  const tookMs = machineMs() - fromMs;
  const { statements, cpuMs } = perItem(before, await fleet.spent(), taken.length);
  const keys = [...new Set(taken.map(({ key }) => key))];
  checkCounters(taken, await (await fleet.outsider()).ask("read", keys));
  return {
    locksPerSecond: (taken.length * 1000) / tookMs,
    lockStatements: statements,
    lockCpuMs: cpuMs,
    lockP99Ms: percentile99(taken.map((lock) => lock.tookMs)),
  };
}

/** @returns the producer */
async function openQueue(fleet: Fleet, name: string): Promise<Instance> {
  const producer = await fleet.outsider();
  await producer.ask("openQueue", name);
  await fleet.askAll("openQueue", name);
  return producer;
}

/** Waits for the jobs, stops the workers, and checks that each job ran once and is gone. */
async function finishJobs(fleet: Fleet, jobs: number) {
  await untilNone("jobs did not start", async () => jobs - sum(await fleet.askAll("countStarts")));
  const spent = await fleet.spent();
  const reports = await fleet.askAll("stopWorkers");
  const starts = reports.flatMap((report) => report.starts);
  checkStarts(starts, jobs);
  const producer = await fleet.outsider();
  await untilNone("jobs are still stored", () => producer.ask("countStored"));
  return { spent, starts, claims: reports.map((report) => report.claims) };
}

/** From the start of the workers to the start of the last job. */
async function workOff(fleet: Fleet, queue: string, jobs: number): Promise<Figures> {
  await (await openQueue(fleet, queue)).ask("fill", jobs);
  await fleet.analyze();
  const before = await fleet.spent();
  const fromMs = machineMs();
  await fleet.askAll("startWorkers");
  const { spent, starts, claims } = await finishJobs(fleet, jobs);
  const lastMs = starts.reduce((latest, { atMs }) => Math.max(latest, atMs), fromMs);
  const { statements, cpuMs } = perItem(before, spent, jobs);
  const wastedClaims = sum(claims.map(({ wasted }) => wasted)) / jobs;
  return {
    jobsPerSecond: (jobs * 1000) / (lastMs - fromMs),
    jobStatements: statements,
    jobCpuMs: cpuMs,
    // Where no claim was seen, the figure is unknown and not zero.
    ...(claims.some(({ tried }) => tried > 0) && { wastedClaims }),
  };
}

async function backlog(fleet: Fleet, { jobs }: Sizes): Promise<Figures> {
  await workOff(fleet, "warm-up", Math.ceil(jobs / 4));
  return await workOff(fleet, "backlog", jobs);
}

/** From the call of an enqueue to the start of its handler. The first jobs are the warm-up. */
async function start(fleet: Fleet, sizes: Sizes): Promise<Figures> {
  const warmUpJobs = Math.ceil(sizes.warmUpSeconds * enqueuesPerSecond);
  const jobs = warmUpJobs + Math.ceil(sizes.seconds * enqueuesPerSecond);
  const producer = await openQueue(fleet, "steady");
  await fleet.askAll("startWorkers");
  const calledAtMs = await producer.ask("enqueueAtRate", jobs, enqueuesPerSecond);
  const { starts } = await finishJobs(fleet, jobs);
  const waitsMs = starts
    .filter(({ n }) => n >= warmUpJobs)
    .map(({ n, atMs }) => atMs - (calledAtMs[n] ?? Number.NaN));
  return { startMedianMs: median(waitsMs), startP99Ms: percentile99(waitsMs) };
}

export const phases = { locks, backlog, start } as const;
