/** `program.mjs TASK PLACE`: uses the built library on a store or a server, under any runtime. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync, statSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { createClient, defineQueue, openLockd } from "../../dist/index.js";

const [task, place, ...words] = process.argv.slice(2);
const lockd = place.startsWith("http:")
  ? createClient({ endpoints: place })
  : await openLockd({ store: place, bundlePath: process.env.STORE_BUNDLE });

const ttlMs = 600_000;

function countUp(key) {
  const change = async (lease) => lease.save({ n: (await lease.loadOr({ n: 0 })).n + 1 });
  return lockd.withLease(key, change, { ttlMs });
}

const tasks = {
  async everyday() {
    await Promise.all(["twice", "twice", "once"].map(countUp));
    const { keys } = await lockd.query({ lql: "/n=2", refresh: "wait_for" });
    const jobs = defineQueue(lockd, "jobs");
    await lockd.queues.setKeep("jobs", ttlMs);
    const group = jobs.work(({ payload }) => ({ doubled: 2 * payload.n }));
    const result = await jobs.wait((await jobs.enqueue({ n: 21 })).messageId);
    await group.drain();
    return { state: await lockd.load("twice"), keys, result };
  },

  /** Begins when all processes are there, so that they compete. */
  async count(processes, times) {
    await countUp("started");
    while ((await lockd.load("started")).n < Number(processes)) await sleep(10);
    for (let done = 0; done < Number(times); done += 1) await countUp("counter");
    return await lockd.load("counter");
  },

  /** The other process finds no lock, and so deletes the WAL that this one has open. */
  async loseLocks(node) {
    const file = `${place.slice("disk://".length)}/lockd.db`;
    const countElsewhere = () =>
      JSON.parse(execFileSync(node, [import.meta.filename, "count", place, "1", "1"]));
    await countUp("counter");
    for (const suffix of ["", "-shm"]) readFileSync(`${file}${suffix}`);
    assert.deepEqual(countElsewhere(), { n: 2 });
    await countUp("counter");
    // With the files still in place, only the system's list of locks shows the loss.
    for (const suffix of ["", "-shm"]) readFileSync(`${file}${suffix}`);
    await countUp("counter");
    const lock = new RegExp(` ${process.pid} \\S+:${statSync(file).ino} `);
    assert.match(readFileSync("/proc/locks", "utf8"), lock);
    return countElsewhere();
  },
};

console.log(JSON.stringify(await tasks[task](...words)));
await lockd.close();
