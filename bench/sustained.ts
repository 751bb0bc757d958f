/**
 * Whether the rates of the four everyday workloads hold: after minutes of all four in turn, and
 * with a long backlog in the queue that is added to and worked off. The baseline is a new store,
 * measured in turns with the other.
 *
 * node bench/sustained.ts [MINUTES=10] [MESSAGES=1000000] [served|embedded]
 */
import { fork } from "node:child_process";
import { once } from "node:events";
import path from "node:path";
import { type Round, table, verdictLine } from "./peers/comparison.ts";
import { embedded, lockd, type Service } from "./peers/services.ts";
import { owned } from "./support/children.ts";
import type { Order } from "./support/sustained-load.ts";

const [minutes = "10", messages = "1000000", only] = process.argv.slice(2);
const roundCount = 5;

const orders: readonly Order[] = [
  { workload: "with-lease", count: 8_000 },
  { workload: "one-job", count: 12_000 },
  { workload: "add-jobs", count: 30_000 },
  { workload: "work-off", count: 30_000 },
];

/** A store with a client in a process of its own, after a warm-up. */
async function start(service: Service) {
  const server = await service();
  const program = path.join(import.meta.dirname, "support/sustained-load.ts");
  const child = owned(fork(program, [server?.url ?? ""]));
  child.on("exit", (code) => code === 0 || process.exit(1));
  await once(child, "message");
  const rate = async (order: Order): Promise<number> => {
    child.send(order);
    return (await once(child, "message"))[0];
  };
  const runAll = async (): Promise<void> => {
    for (const order of orders) await rate(order);
  };
  const stop = async (): Promise<void> => {
    child.disconnect();
    await once(child, "exit");
    await server?.stop();
  };
  await runAll();
  return { rate, runAll, stop };
}

type Subject = Awaited<ReturnType<typeof start>>;

async function compare(
  title: string,
  service: Service,
  prepare: (used: Subject) => Promise<unknown>,
) {
  const fresh = await start(service);
  const used = await start(service);
  await fresh.runAll();
  await prepare(used);
  const results = orders.map((order) => ({ order, rounds: [] as Round[] }));
  for (let round = 0; round < roundCount; round += 1) {
    for (const { order, rounds } of results) {
      const value = await used.rate(order);
      rounds.push({ used: { value }, new: { value: await fresh.rate(order) } });
    }
  }
  await Promise.all([fresh.stop(), used.stop()]);
  const lines = results.map(({ order, rounds }) => [
    order.workload,
    `${verdictLine({ of: "used" }, rounds)[1]} a second`,
    ...verdictLine({ of: "used", to: "new", atLeast: 0.8 }, rounds),
  ]);
  console.log(`${title}\n${table(lines)}`);
}

// Servers and directories go with the exit event, which a signal alone does not raise.
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));
process.setMaxListeners(0);

for (const [name, service] of Object.entries({ served: lockd, embedded })) {
  if (only !== undefined && only !== name) continue;
  if (Number(messages) > 0) {
    await compare(`${name}, with ${messages} waiting messages`, service, async (used) => {
      await used.rate({ workload: "add-jobs", count: Number(messages) });
      await used.runAll();
    });
  }
  if (Number(minutes) > 0) {
    await compare(`${name}, after ${minutes} minutes`, service, async (used) => {
      const until = performance.now() + Number(minutes) * 60_000;
      while (performance.now() < until) await used.runAll();
    });
  }
}
