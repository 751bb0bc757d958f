/**
 * What waiting messages cost workers without a server, in CPU time of the workers' processes: a
 * commit beside delayed messages, against one beside none; and a job of a backlog in ten groups,
 * against one of a plain backlog. The first reading of the queue is not counted.
 *
 * node bench/backlog.ts [MESSAGES] [SECONDS] [disk|log]
 */
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { openLockd } from "../src/index.ts";
import { owned, scratchDirectory } from "./support/children.ts";

const [messages = 100_000, seconds = 6] = process.argv.slice(2, 4).map(Number);
const kinds = process.argv[4] === undefined ? ["disk", "log"] : [process.argv[4]];
const program = path.join(import.meta.dirname, "support/backlog-worker.ts");
process.env.LOCKD_CACHE_DIR = scratchDirectory();

type Client = Awaited<ReturnType<typeof openLockd>>;

interface Totals {
  readonly jobs: number;
  readonly cpuMs: number;
}

async function totalsOf(workers: readonly ChildProcess[]): Promise<Totals> {
  let jobs = 0;
  let cpuMs = 0;
  for (const worker of workers) {
    worker.send("totals");
    const [one] = (await once(worker, "message")) as [Totals];
    jobs += one.jobs;
    cpuMs += one.cpuMs;
  }
  return { jobs, cpuMs };
}

/** Runs `use` once so many new processes have read the queue, as `jobs` for each of them show. */
async function withWorkers<T>(
  { store, lockd }: { readonly store: string; readonly lockd: Client },
  { count, jobs }: { readonly count: number; readonly jobs: number },
  use: (workers: readonly ChildProcess[]) => Promise<T>,
): Promise<T> {
  const start = () => owned(fork(program, [store], { execArgv: ["--no-warnings"] }));
  const workers = Array.from({ length: count }, start);
  await Promise.all(workers.map((worker) => once(worker, "message")));
  await lockd.enqueue("jobs", "first");
  // In total, because two processes can keep all groups busy and leave nothing to a third.
  while ((await totalsOf(workers)).jobs < count * jobs) await sleep(200);
  const result = await use(workers);
  for (const worker of workers) worker.disconnect();
  await Promise.all(workers.map((worker) => once(worker, "exit")));
  await lockd.close();
  return result;
}

/** What the workers do and use while `step` runs ten times a second. */
async function during(workers: readonly ChildProcess[], step: (at: number) => unknown) {
  const before = await totalsOf(workers);
  let steps = 0;
  for (const until = Date.now() + seconds * 1000; Date.now() < until; steps += 1) {
    await Promise.all([step(steps), sleep(100)]);
  }
  const after = await totalsOf(workers);
  return { steps, jobs: after.jobs - before.jobs, cpuMs: after.cpuMs - before.cpuMs };
}

async function filled(kind: string, count: number, options: (at: number) => object) {
  const store = `disk://${scratchDirectory()}${kind === "log" ? "?shared=1" : ""}`;
  const lockd = await openLockd({ store });
  const all = Array.from({ length: count }, (_, at) => ({ payload: "x", ...options(at) }));
  if (count > 0) await lockd.enqueueMany("jobs", all);
  return { store, lockd };
}

/** Milliseconds for an unrelated commit, and for a new delayed message. */
async function commitCosts(kind: string, delayed: number): Promise<number[]> {
  const tomorrow = { delayMs: 86_400_000 };
  const opened = await filled(kind, delayed, () => tomorrow);
  const { lockd } = opened;
  return withWorkers(opened, { count: 1, jobs: 1 }, async (workers) =>
    [
      await during(workers, () => lockd.enqueue("other", "x")),
      await during(workers, () => lockd.enqueue("jobs", "x", tomorrow)),
    ].map(({ cpuMs, steps }) => cpuMs / steps),
  );
}

/** Milliseconds for a job, without and with a producer. */
async function jobCosts(kind: string, processes: number, isGrouped: boolean): Promise<number[]> {
  const options = (at: number) => (isGrouped ? { group: `customer-${at % 10}` } : {});
  const opened = await filled(kind, messages, options);
  return withWorkers(opened, { count: processes, jobs: 500 }, async (workers) =>
    [
      await during(workers, () => {}),
      await during(workers, (at) => opened.lockd.enqueue("jobs", "x", options(at))),
    ].map(({ cpuMs, jobs }) => cpuMs / jobs),
  );
}

function print(rows: readonly string[], costs: number[], baselines: number[]): void {
  for (const [at, row] of rows.entries()) {
    const [cost = Number.NaN, baseline = Number.NaN] = [costs[at], baselines[at]];
    const ratio = (cost / baseline).toFixed(2);
    console.log(`  ${row}: ${cost.toFixed(2)} / ${baseline.toFixed(2)} ms = ${ratio}`);
  }
}

for (const kind of kinds) {
  console.log(`${kind}: beside ${messages} delayed messages / beside none`);
  const commits = ["an unrelated commit", "a new delayed message"];
  print(commits, await commitCosts(kind, messages), await commitCosts(kind, 0));
  console.log(`${kind}: a job among ${messages} in ten groups / without groups`);
  for (const count of [1, 3]) {
    const rows = [`${count} x 8 workers`, `${count} x 8 workers and a producer`];
    print(rows, await jobCosts(kind, count, true), await jobCosts(kind, count, false));
  }
}
