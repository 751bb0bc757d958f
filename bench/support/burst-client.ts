/**
 * One client that locks many keys, as a program: see burst.ts. Prints the result as JSON.
 *
 * node bench/support/burst-client.ts PLAN_AS_JSON
 */
import assert from "node:assert/strict";
import { subscribe } from "node:diagnostics_channel";
import { setTimeout as sleep } from "node:timers/promises";
import type { Counter } from "../peers/library-loads.ts";
import { measuredAt } from "./children.ts";
import { pad } from "./cycles.ts";
import { inLanes } from "./in-lanes.ts";
import { timed } from "./median.ts";

export interface BurstPlan {
  readonly libraryUrl: string;
  readonly bundlePath: string;
  readonly server: { readonly pid: number; readonly url: string };
  readonly calls: number;
  readonly atOnce: number;
  /** Calls at once in the warm-up and the check. */
  readonly lanes: number;
  readonly limitMs: number;
}

export interface BurstResult {
  readonly succeeded: number;
  readonly seconds: number;
  /** Of client and server. */
  readonly cpuSeconds: number;
  readonly newConnections: number;
  readonly peakMegabytes: number;
}

const plan: BurstPlan = JSON.parse(process.argv[2] ?? "");
const server = measuredAt(plan.server.pid, plan.server.url);

let connections = 0;
subscribe("net.client.socket", () => {
  connections += 1;
});

const { createClient }: typeof import("lockd") = await import(plan.libraryUrl);
const client = createClient({
  endpoints: server.url,
  bundlePath: plan.bundlePath,
  logger: { debug() {}, warn() {} },
});

function countUp(key: string): Promise<void> {
  return client.withLease(key, async (lease) => {
    const { n } = await lease.loadOr({ n: 0, pad });
    await lease.save({ n: n + 1, pad });
  });
}

function keysOf(prefix: string, length: number): string[] {
  return Array.from({ length }, (_, at) => `${prefix}/${at}`);
}

function cpuMicros(): number {
  const { user, system } = process.cpuUsage();
  return user + system + server.cpuMicros();
}

// The first call goes alone, so that the warm-up is no burst on a new client.
await countUp("first");
await inLanes(keysOf("warm-up", Math.ceil(plan.calls / 3)), plan.lanes, countUp);
assert(connections > 0, "this Node.js does not report the client's connections");

const before = { connections, cpuMicros: cpuMicros() };
const succeeded: string[] = [];
let isOver = false;
const burst = inLanes(keysOf("orders", plan.calls), plan.atOnce, (key) =>
  // A call that fails is missing from the count.
  countUp(key).then(
    () => void succeeded.push(key),
    () => {},
  ),
).then(() => {
  isOver = true;
});
const tookMs = await timed(() => Promise.race([burst, sleep(plan.limitMs)]));
const result: BurstResult = {
  succeeded: succeeded.length,
  seconds: tookMs / 1000,
  cpuSeconds: (cpuMicros() - before.cpuMicros) / 1e6,
  newConnections: connections - before.connections,
  peakMegabytes: process.resourceUsage().maxRSS / 1024,
};

if (isOver) {
  await inLanes(succeeded, plan.lanes, async (key) => {
    assert.equal((await client.load<Counter>(key)).n, 1, `the counter of ${key}`);
  });
}
// Calls that are still running must not keep this process alive.
process.stdout.write(JSON.stringify(result), () => process.exit(0));
