/**
 * Rolling restarts of four worker processes under load, through a server and without one: no job
 * begins twice, and each one finishes. Then a release with a wider schema replaces the workers of
 * a typed queue, and `lockd work` is restarted by signals to all its processes.
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { freePort } from "../../examples/support/free-port.ts";
import { createClient, defineQueue, type Lockd, openLockd } from "../../src/index.ts";
import { until } from "../support/until.ts";
import { signalWholeTrees } from "./deployment-signals.ts";
import { startServer } from "./server-process.ts";

const processes = 4;

/** The producer keeps about this many jobs waiting, so that every worker is busy. */
const backlog = 100;

class WorkerProcess {
  readonly #child;
  readonly #closed: Promise<unknown[]>;
  hasBegun = false;

  constructor(options: object, begun: string[], program = "deployment-worker.ts") {
    const args = ["--no-warnings", path.join(import.meta.dirname, program)];
    this.#child = spawn(process.execPath, [...args, JSON.stringify(options)], {
      stdio: ["ignore", "pipe", "inherit"],
    });
    this.#closed = once(this.#child, "close");
    createInterface(this.#child.stdout).on("line", (job) => {
      begun.push(job);
      this.hasBegun = true;
    });
  }

  async end(signal: NodeJS.Signals): Promise<unknown> {
    this.#child.kill(signal);
    return (await this.#closed)[0];
  }
}

async function countIn(lockd: Lockd, name: string): Promise<number> {
  for await (const { queue, ready, delayed, inFlight, dead } of lockd.queues.list()) {
    if (queue === name) return ready + delayed + inFlight + dead;
  }
  return 0;
}

/** @returns the number of jobs */
async function produce(lockd: Lockd, over: AbortSignal): Promise<number> {
  let jobs = 0;
  while (!over.aborted) {
    const length = backlog - (await countIn(lockd, "jobs"));
    const messages = Array.from({ length }, () => ({ payload: String(++jobs) }));
    await lockd.enqueueMany("jobs", messages);
    await sleep(100);
  }
  return jobs;
}

/** @returns the number of jobs @throws when one has begun twice, or has not finished */
async function restartAll(lockd: Lockd, optionsOf: (at: number) => object, rounds: number) {
  const begun: string[] = [];
  const over = new AbortController();
  const producing = produce(lockd, over.signal);
  const start = (at: number) => new WorkerProcess(optionsOf(at), begun);
  const workers = Array.from({ length: processes }, (_, at) => start(at));
  try {
    for (let round = 0; round < rounds; round += 1) {
      for (const [at, worker] of workers.entries()) {
        await until(() => workers.every(({ hasBegun }) => hasBegun));
        assert.equal(await worker.end("SIGTERM"), 0, "the exit code of a drained worker");
        workers[at] = start(at);
      }
    }
    over.abort();
    const jobs = await producing;
    await until(async () => assert.equal(await countIn(lockd, "jobs"), 0));
    // The store can show a job as done before this process has read its worker's line.
    await Promise.all(workers.map((worker) => worker.end("SIGKILL")));
    assert.equal(begun.length - new Set(begun).size, 0, "jobs that began twice");
    assert.deepEqual([begun.length, await countIn(lockd, "done")], [jobs, jobs], "begun, finished");
    return jobs;
  } finally {
    over.abort();
    await Promise.allSettled([producing, ...workers.map((worker) => worker.end("SIGKILL"))]);
  }
}

/** Jobs of both releases arrive meanwhile. @returns a summary @throws when one does not finish */
async function widenSchema(lockd: Lockd, endpoints: string): Promise<string> {
  const lines: string[] = [];
  const start = (kinds: string[]) =>
    new WorkerProcess({ endpoints, kinds }, lines, "deployment-typed-worker.ts");
  const queue = defineQueue(lockd, "typed");
  const workers = Array.from({ length: processes }, () => start(["mail"]));
  let jobs = 0;
  const produceUntilAllWork = () =>
    until(async () => {
      for (const kind of ["mail", "sms"]) await queue.enqueue({ job: ++jobs, kind });
      await sleep(50);
      return lines.includes("refused") && workers.every(({ hasBegun }) => hasBegun);
    });
  try {
    await produceUntilAllWork();
    for (const [at, worker] of workers.entries()) {
      assert.equal(await worker.end("SIGTERM"), 0, "the exit code of a drained worker");
      workers[at] = start(["mail", "sms"]);
      await produceUntilAllWork();
    }
    const letters = await Array.fromAsync(lockd.queues.deadLetters("typed"));
    assert.equal(letters.length, 0, "dead letters");
    // This only spares the test the rest of the backoff.
    await lockd.queues.retry("typed", { all: true });
    await until(async () => assert.equal(await countIn(lockd, "typed"), 0));
    await Promise.all(workers.map((worker) => worker.end("SIGTERM")));
    const finished = lines.filter((line) => line !== "refused");
    assert.deepEqual([finished.length, new Set(finished).size], [jobs, jobs], "finished jobs");
    return `two schemas: ${jobs} jobs, ${lines.length - jobs} refusals, no dead letter`;
  } finally {
    await Promise.all(workers.map((worker) => worker.end("SIGKILL")));
  }
}

export async function runDeploymentChaos(rounds: number): Promise<string> {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-deployment-"));
  const port = await freePort();
  const server = startServer(path.join(directory, "served"), port);
  const exited = once(server, "exit");
  const endpoints = `http://127.0.0.1:${port}`;
  const store = `disk://${directory}/inline`;
  const client = createClient({ endpoints });
  const inline = await openLockd({ store });
  try {
    await until(() => countIn(client, "jobs"));
    const wireOf = (at: number) => ({ endpoints, wire: at % 2 === 0 ? "announced" : "never" });
    const served = await restartAll(client, wireOf, rounds);
    const alone = await restartAll(inline, () => ({ store }), rounds);
    const jobs = `${served} jobs through a server and ${alone} without one`;
    return [
      `${rounds} rolling restarts of ${processes} workers: ${jobs}, each run once`,
      await widenSchema(client, endpoints),
      await signalWholeTrees(rounds * processes),
    ].join("; ");
  } finally {
    await Promise.all([client.close(), inline.close()]);
    server.kill("SIGKILL");
    await exited;
    rmSync(directory, { recursive: true, force: true });
  }
}
