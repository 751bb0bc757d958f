/** Runs one load of `job-releases.ts`, and prints its figure. Arguments: load, checkout, URL. */
import path from "node:path";
import { pathToFileURL } from "node:url";
import type * as Library from "../../src/index.ts";
import { inLanes } from "./in-lanes.ts";
import { timed } from "./median.ts";

const [load = "", checkout = "", url = ""] = process.argv.slice(2);
const library: typeof Library = await import(
  pathToFileURL(path.join(checkout, "dist/index.js")).href
);
const lockd =
  url === "mem://"
    ? await library.openLockd({ store: url })
    : library.createClient({ endpoints: url });

const lanes = 64;
const backlog = 30_000;
const mail = { to: "ada@example.org", subject: "Your order is on its way", tags: ["shop"] };

/** `done` resolves when `count` has been called for each job. */
function countdown(jobs: number) {
  const { promise: done, resolve } = Promise.withResolvers<void>();
  let left = jobs;
  const count = (): void => {
    left -= 1;
    if (left === 0) resolve();
  };
  return { done, count };
}

async function fill(): Promise<number> {
  const batch = Array.from({ length: 1_000 }, () => ({ payload: mail }));
  for (let sent = 0; sent < backlog; sent += batch.length) await lockd.enqueueMany("mails", batch);
  return backlog;
}

async function peakMegabytes(): Promise<number> {
  const { done, count } = countdown(backlog);
  const group = library.startConsumers(lockd, [
    {
      queue: "mails",
      workers: lanes,
      handler: ({ message }) => message.payload.json().then(count),
    },
  ]);
  await Promise.race([done, group.done]);
  await group.drain();
  return process.resourceUsage().maxRSS / 1024;
}

async function enqueueRate(): Promise<number> {
  const endMs = performance.now() + 1_500;
  let sent = 0;
  const lane = async (): Promise<void> => {
    for (; performance.now() < endMs; sent += 1)
      await lockd.enqueue("mails", mail, { group: "g", timeoutMs: 30_000 });
  };
  const ms = await timed(() => Promise.all(Array.from({ length: lanes }, lane)));
  return (sent / ms) * 1_000;
}

/** From the enqueue to the ack, with eight workers. */
async function typedMicros(hasDefault: boolean): Promise<number> {
  // Loaded here, so that it does not count as a worker's memory.
  const { z } = await import("zod");
  const plain = z.object({ to: z.email(), subject: z.string(), tags: z.array(z.string()) });
  const wider = plain.extend({ cc: z.string().nullable(), language: z.string().default("en") });
  const mails = library.defineQueue<object>(lockd, "mails", { schema: hasDefault ? wider : plain });
  const payloads = Array.from({ length: 6_000 }, () => (hasDefault ? { ...mail, cc: null } : mail));
  const { done, count } = countdown(payloads.length);
  const from = process.cpuUsage();
  const group = mails.work(count, { workers: 8 });
  await inLanes(payloads, lanes, async (payload) => void (await mails.enqueue(payload)));
  await Promise.race([done, group.done]);
  await group.drain();
  const { user, system } = process.cpuUsage(from);
  return (user + system) / payloads.length;
}

/** The first run warms the compiler up. */
function secondRun(run: () => Promise<number>): Promise<number> {
  return run().then(run);
}

const loads: Record<string, () => Promise<number>> = {
  fill,
  memory: peakMegabytes,
  enqueues: () => secondRun(enqueueRate),
  typed: () => secondRun(() => typedMicros(false)),
  defaults: () => secondRun(() => typedMicros(true)),
};
console.log(String(await loads[load]?.()));
await lockd.close();
