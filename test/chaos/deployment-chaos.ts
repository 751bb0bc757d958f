/**
 * Rolling restarts of four worker processes under load, through a server and without one: no job
 * begins twice, and each one finishes.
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
import { createClient, type Lockd, openLockd } from "../../src/index.ts";
import { until } from "../support/until.ts";
import { startServer } from "./server-process.ts";

const processes = 4;

/** The producer keeps about this many jobs waiting, so that every worker is busy. */
const backlog = 100;

class WorkerProcess {
  readonly #child;
  readonly #closed: Promise<unknown[]>;
  hasBegun = false;

  constructor(options: object, begun: string[]) {
    const args = ["--no-warnings", path.join(import.meta.dirname, "deployment-worker.ts")];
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
    return `${rounds} rolling restarts of ${processes} workers: ${jobs}, each run once`;
  } finally {
    await Promise.all([client.close(), inline.close()]);
    server.kill("SIGKILL");
    await exited;
    rmSync(directory, { recursive: true, force: true });
  }
}
