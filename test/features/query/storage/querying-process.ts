/** Queries a directory after each of five commits, and prints what it found and its threads. */
import type { Worker } from "node:worker_threads";
import { openLockd } from "../../../../src/index.ts";

const [directory, endsThreads] = process.argv.slice(2);
const threads: Worker[] = [];
process.on("worker", (thread) => threads.push(thread));
const lockd = await openLockd({ store: `disk://${directory}` });
const counts = [];
for (let round = 0; round < 5; round += 1) {
  await lockd.modify(`k${round}`, () => ({ open: true }));
  const refresh = round % 2 === 0 ? "wait_for" : undefined;
  counts.push((await Array.fromAsync(lockd.queryAll({ lql: "/open=true", refresh }))).length);
  if (endsThreads && refresh) await threads.at(-1)?.terminate();
}
await lockd.close();
console.log(JSON.stringify({ counts, threads: threads.length }));
