/** `count-requests.ts VERSION`: the NFS requests of calls on an open store, without a server. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { openLockd } from "lockd";

const version = process.argv[2] === "v3" ? "v3" : "v4.2";
const samples = 41;

type Counts = (readonly [request: string, count: number])[];

/** The kernel's counters for the mount. A compound request of v4 counts once. */
function counters(): Counts {
  const [, fromMount = ""] = readFileSync("/proc/self/mountstats", "utf8").split(
    ` mounted on /mnt/${version} `,
  );
  const [table = ""] = fromMount.split("\ndevice ");
  const rows = table.matchAll(/^\s+([A-Z_]+): (\d+) /gm);
  return Array.from(rows, ([, request = "", count]) => [request, Number(count)]);
}

async function costOf(call: () => Promise<unknown>): Promise<Counts> {
  const before = new Map(counters());
  await call();
  return counters().map(([request, count]) => [request, count - (before.get(request) ?? 0)]);
}

const total = (counts: Counts = []): number => counts.reduce((sum, [, count]) => sum + count, 0);

await using lockd = await openLockd({ store: `disk:///mnt/${version}/store-${version}` });
let saves = 0;
const calls = [
  {
    name: "acquire and release",
    call: async () => (await lockd.acquire("key")).release(),
    bounds: { v3: 32, "v4.2": 39 },
  },
  {
    name: "withLease with a save",
    call: () => lockd.withLease("key", (lease) => lease.save({ saves: ++saves })),
    bounds: { v3: 49, "v4.2": 58 },
  },
  { name: "load", call: () => lockd.load("key"), bounds: { v3: 7, "v4.2": 8 } },
];

for (const { name, call, bounds } of calls) {
  const costs: Counts[] = [];
  while (costs.length < samples) costs.push(await costOf(call));
  costs.sort((cheap, dear) => total(cheap) - total(dear));
  const median = costs[Math.floor(samples / 2)] ?? [];
  const kinds = median.filter(([, count]) => count > 0).map((row) => row.join(" "));
  const range = `${total(costs[0])} to ${total(costs.at(-1))}`;
  console.log(`${version}, ${name}: median ${total(median)}, ${range} (${kinds.join(", ")})`);
  // Timers and expiring caches add to more calls on a slow host, so the bound is on the cheapest.
  assert(total(costs[0]) > 0, "the counters have not moved");
  assert(total(costs[0]) <= bounds[version], `${name} may take ${bounds[version]} requests`);
}
