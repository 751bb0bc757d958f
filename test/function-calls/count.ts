/**
 * `node test/function-calls/count.ts [CHECKOUT]` prints, as JSON, the function calls of everyday
 * operations on a used directory: embedded, and in a client and its server.
 */
import { fork } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { freePort } from "../../examples/support/free-port.ts";
import type { ConsumerContext, LockdClient } from "../../src/index.ts";
import { until } from "../support/until.ts";
import { type Calls, takeCalls } from "./counter.ts";

/** Of one operation. */
export interface Cost {
  readonly calls: number;
  readonly mostCalled: string;
}

interface Workload {
  readonly operations: number;
  /** `queue` is new in each round, and the same for all workloads. */
  run(client: LockdClient, queue: string): Promise<unknown>;
}

const storedKeys = 3_000;
const changedKeys = 32;
const messages = 512;
const workers = 16;
const text = "x".repeat(280);

/** The first round loads code, and a timer may add work to any other. So the cheapest counts. */
const rounds = 4;

const checkout = path.resolve(process.argv[2] ?? path.join(import.meta.dirname, "../.."));
const lockd: typeof import("../../src/index.ts") = await import(`${checkout}/dist/index.js`);

const countUp = ({ count } = { count: 0 }) => ({ count: count + 1, text });

/** One after the other, because the machine's load decides which concurrent calls are batched. */
function onEachKey(change: (client: LockdClient, key: string) => Promise<unknown>): Workload {
  return {
    operations: changedKeys,
    async run(client) {
      for (let at = 0; at < changedKeys; at += 1) await change(client, `orders/${at}`);
    },
  };
}

function enqueue(client: LockdClient, queue: string): Promise<unknown> {
  const all = Array.from({ length: messages }, (_, at) => ({ payload: { at, text } }));
  return client.enqueueMany(queue, all);
}

async function drain(client: LockdClient, queue: string): Promise<void> {
  const handled = Promise.withResolvers<void>();
  let left = messages;
  const handler = async ({ message }: ConsumerContext): Promise<void> => {
    await message.payload.json();
    left -= 1;
    if (left === 0) handled.resolve();
  };
  const group = lockd.startConsumers(client, [{ queue, workers, handler }]);
  await handled.promise;
  await group.drain();
}

const workloads: Record<string, Workload> = {
  save: onEachKey((client, key) =>
    client.withLease(key, async (lease) => lease.save(countUp(await lease.loadOr({ count: 0 })))),
  ),
  modify: onEachKey((client, key) => client.modify(key, countUp)),
  "bulk enqueue": { operations: messages, run: enqueue },
  drain: { operations: messages, run: drain },
};

function costOf(calls: Calls, operations: number): Cost {
  const sorted = Object.entries(calls).sort(([, one], [, other]) => other - one);
  const forOne = (count: number): number => Number((count / operations).toFixed(1));
  const mostCalled = sorted.slice(0, 12).map(([name, count]) => `${name} ${forOne(count)}`);
  const total = sorted.reduce((sum, [, count]) => sum + count, 0);
  return { calls: forOne(total), mostCalled: mostCalled.join(", ") };
}

async function measure(client: LockdClient, sides: Record<string, () => Promise<Calls>>) {
  const costs: Record<string, Cost> = {};
  for (const [name, { operations, run }] of Object.entries(workloads)) {
    for (let round = 0; round < rounds; round += 1) {
      await run(client, `jobs-${round}`);
      for (const [side, take] of Object.entries(sides)) {
        const cost = costOf(await take(), operations);
        const title = `${name}, ${side}`;
        if (cost.calls < (costs[title]?.calls ?? Infinity)) costs[title] = cost;
      }
    }
  }
  await client.close();
  return costs;
}

async function fillAndMeasureEmbedded(store: string): Promise<Record<string, Cost>> {
  const client = await lockd.openLockd({ store });
  const keys = Array.from({ length: storedKeys }, (_, at) => `orders/${at}`);
  while (keys.length > 0) {
    await Promise.all(keys.splice(0, 100).map((key) => client.modify(key, countUp)));
  }
  return measure(client, { embedded: takeCalls });
}

async function measureServed(store: string): Promise<Record<string, Cost>> {
  const address = `127.0.0.1:${await freePort()}`;
  const plain = ["--disable-mtls", "--disable-storage-encryption", "--qrf-disabled"];
  const words = ["serve", "--store", store, "--listen", address, "--log-level", "error", ...plain];
  const server = fork(`${checkout}/bin/lockd.js`, words, {
    execArgv: ["--import", import.meta.resolve("./counter.ts")],
    env: { ...process.env, NODE_DISABLE_COMPILE_CACHE: "1" },
    stdio: ["ignore", "ignore", "inherit", "ipc"],
  });
  server.on("exit", (code, signal) => {
    if (!server.killed) throw new Error(`the server has ended with ${code ?? signal}`);
  });
  const takeFromServer = async (): Promise<Calls> => {
    server.send("take");
    return (await once(server, "message"))[0];
  };
  await until(async () => (await fetch(`http://${address}/readyz`).catch(() => {}))?.ok === true);
  const client = lockd.createClient({ endpoints: `http://${address}`, wire: "first" });
  const costs = await measure(client, { client: takeCalls, server: takeFromServer });
  server.kill("SIGKILL");
  await once(server, "exit");
  return costs;
}

const directory = mkdtempSync(path.join(tmpdir(), "lockd-calls-"));
process.on("exit", () => rmSync(directory, { recursive: true, force: true, maxRetries: 3 }));
process.env.LOCKD_CONFIG_DIR = path.join(directory, "config");
const embedded = await fillAndMeasureEmbedded(`disk://${directory}/store`);
const served = await measureServed(`disk://${directory}/store`);
console.log(JSON.stringify({ ...embedded, ...served }, undefined, 2));
