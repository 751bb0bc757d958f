/**
 * The CPU time of a typed job against that of an untyped one, from its enqueue to its ack, with
 * eight workers in this process. Also what progress and a transaction add.
 *
 * node bench/typed-jobs.ts [--rounds 10] [--jobs 3000]; needs `npm run build`
 */
import { parseArgs } from "node:util";
import { z } from "zod";
import type * as Library from "../src/index.ts";
import { scratchDirectory } from "./support/children.ts";
import { median } from "./support/median.ts";

const built = new URL("../dist/index.js", import.meta.url).href;
const { defineQueue, openLockd, startConsumers }: typeof Library = await import(built);

const { values } = parseArgs({
  options: { rounds: { type: "string", default: "10" }, jobs: { type: "string", default: "3000" } },
});

const workers = 8;
const lanes = 64;

const schema = z.object({ to: z.email(), subject: z.string(), tags: z.array(z.string()) });
type Mail = z.infer<typeof schema>;
const mail: Mail = { to: "ada@example.org", subject: "Your order is on its way", tags: ["shop"] };

/** Starts workers that call `handled` for each job, and says how to add one. */
type Contender = (
  lockd: Library.Lockd,
  queue: string,
  handled: (payload: Mail) => void,
) => { readonly group: Library.ConsumerGroup; readonly enqueue: () => Promise<unknown> };

function typed(kind: { schema?: typeof schema; progress?: true; transaction?: true }): Contender {
  return (lockd, queue, handled) => {
    const mails = defineQueue<Mail>(lockd, queue, { schema: kind.schema });
    const group = mails.work(
      ({ payload, progress }) => {
        if (kind.progress) progress({ step: 1 });
        handled(payload);
      },
      { workers, transaction: kind.transaction },
    );
    return { group, enqueue: () => mails.enqueue(mail) };
  };
}

const contenders: Record<string, Contender> = {
  untyped(lockd, queue, handled) {
    const group = startConsumers(lockd, [
      { queue, workers, handler: async ({ message }) => handled(await message.payload.json()) },
    ]);
    return { group, enqueue: () => lockd.enqueue(queue, mail) };
  },
  typed: typed({}),
  "typed, with zod": typed({ schema }),
  "typed, with progress": typed({ progress: true }),
  "typed, in a transaction": typed({ transaction: true }),
};

/** Microseconds of CPU for each job, on a new store. */
async function costOf(contender: Contender, store: string, jobs: number): Promise<number> {
  const lockd = await openLockd({ store });
  const finished = Promise.withResolvers<void>();
  let handled = 0;
  const { group, enqueue } = contender(lockd, "mails", ({ to }) => {
    if (to !== mail.to) finished.reject(new Error("a payload has changed"));
    handled += 1;
    if (handled === jobs) finished.resolve();
  });
  const from = process.cpuUsage();
  let sent = 0;
  const lane = async (): Promise<void> => {
    while (sent++ < jobs) await enqueue();
  };
  await Promise.all([finished.promise, ...Array.from({ length: lanes }, lane)]);
  await group.drain();
  const { user, system } = process.cpuUsage(from);
  await lockd.close();
  return (user + system) / jobs;
}

for (const kind of ["directory", "memory"]) {
  const costs = new Map(Object.keys(contenders).map((name) => [name, [] as number[]]));
  // The first round warms the compiler up.
  for (let round = 0; round <= Number(values.rounds); round += 1) {
    const order = Object.entries(contenders);
    // Each contender leaves garbage for the next, so they take turns at coming first.
    order.push(...order.splice(0, round % order.length));
    for (const [name, contender] of order) {
      const store = kind === "memory" ? "mem://" : `disk://${scratchDirectory()}`;
      const cost = await costOf(contender, store, Number(values.jobs));
      if (round > 0) costs.get(name)?.push(cost);
    }
  }
  const untyped = costs.get("untyped") ?? [];
  for (const [name, rounds] of costs) {
    const ratio = median(rounds.map((cost, round) => cost / (untyped[round] ?? Number.NaN)));
    console.log(`${kind}, ${name}: ${median(rounds).toFixed(0)} µs, ${ratio.toFixed(2)} x untyped`);
  }
}
