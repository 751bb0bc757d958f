/**
 * One program's work on a used store, for `used-store.ts` and for the test that pins its costs.
 * Each message of the parent names a load and its count, and the response has the costs of one
 * operation. Arguments: checkout, URL. Needs `--expose-gc`. With `SERVED_DIRECTORY`, the process
 * also serves that store, so that the costs include those of a server.
 */
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import path from "node:path";
import { setImmediate as nextTurn } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import type * as Library from "../../src/index.ts";
import { inLanes } from "./in-lanes.ts";
import { timed } from "./median.ts";

export interface Costs {
  readonly ms: number;
  readonly cpuMs: number;
  /** Bytes that the process has written to files and sockets. */
  readonly written: number;
  /** Bytes that are still in use afterwards, in the heap and outside it. */
  readonly heap: number;
  readonly buffers: number;
}

export type Load = keyof typeof loads;

const [checkout = "", store = ""] = process.argv.slice(2);
const library: typeof Library = await import(
  pathToFileURL(path.join(checkout, "dist/index.js")).href
);
const { LOCKD_BUNDLE: bundlePath, SERVED_DIRECTORY: directory } = process.env;
const server = directory
  ? await (await import("../../test/support/real-server.ts")).startRealServer({ directory })
  : undefined;
const lockd = await library.openLockd({ store, ...(bundlePath && { bundlePath }) });

const page = "x".repeat(20_000);
const order = () => ({ id: randomUUID(), status: "paid", customer: randomUUID() });
const newKey = (): string => `orders/${randomUUID()}`;

/** Takes 20 KB from Node's pool of buffers, as a web server does for a response. */
const respond = (): number => Buffer.from(page).length;

const loads = {
  fill: () => lockd.modify(newKey(), order),
  lock: () => lockd.withLease("report", async (lease) => lease.save((await lease.loadOr(0)) + 1)),
  newKey: () => lockd.withLease(newKey(), (lease) => lease.save(order())).then(respond),
  async job() {
    await lockd.enqueue("mails", order());
    const message = await lockd.dequeue("mails", { owner: "worker", waitMs: 0 });
    if (message === null) throw new Error("the job was not delivered");
    await message.ack();
  },
};

function bytesWritten(): number {
  return Number(/^wchar: (\d+)/m.exec(readFileSync("/proc/self/io", "utf8"))?.[1]);
}

/** Buffers are freed in the background, which the next collection waits for. */
async function memoryInUse(): Promise<NodeJS.MemoryUsage> {
  for (let round = 0; round < 3; round += 1) await nextTurn().then(() => globalThis.gc?.());
  return process.memoryUsage();
}

async function measure(load: Load, count: number): Promise<Costs> {
  const before = { ...(await memoryInUse()), written: bytesWritten(), cpu: process.cpuUsage() };
  const run = async (): Promise<void> => void (await loads[load]());
  const lanes = load === "fill" ? 250 : 1;
  const ms = await timed(() => inLanes(Array.from({ length: count }), lanes, run));
  const { user, system } = process.cpuUsage(before.cpu);
  const { heapUsed, arrayBuffers } = await memoryInUse();
  return {
    ms: ms / count,
    cpuMs: (user + system) / 1_000 / count,
    written: (bytesWritten() - before.written) / count,
    heap: (heapUsed - before.heapUsed) / count,
    buffers: (arrayBuffers - before.arrayBuffers) / count,
  };
}

process.on("message", async ([load, count]: [Load, number]) => {
  process.send?.(await measure(load, count));
});
process.on("disconnect", () => lockd.close().then(server?.stop));
process.send?.("ready");
