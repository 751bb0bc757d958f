/** Stores, counts and confirms each order exactly once. worker.ts LOCKD_URL POSTGRES_URL */
import { createClient } from "lockd";
import pg from "pg";
import { queuesOf } from "./queues.ts";

const [endpoints = "", connectionString] = process.argv.slice(2);
/** How long a worker that has died keeps its message and its key. The default is 30 s. */
const leaseMs = 4_000;

const lockd = createClient({ endpoints });
const pool = new pg.Pool({ connectionString, max: 5 }); // one for each worker, and one for lockd
pool.on("error", (error) => console.error(`an idle connection broke: ${error.message}`));
const shop = await lockd.postgres(pool); // also finishes what a dead worker has left

const { orders, mails } = queuesOf(lockd);

const group = orders.work(
  async ({ payload: { id, item }, tx }) => {
    const sold = await tx.acquire({ key: `sold/${item}`, ttlMs: leaseMs });
    await sold.mutate("/count++");
    await tx.sql((db) => db.query("INSERT INTO orders (id, item) VALUES ($1, $2)", [id, item]));
    await mails.in(tx).enqueue({ text: `thank you for order ${id}` });
  }, // the order leaves the queue, and the count, the row and the mail appear; or none of these
  {
    database: shop,
    workers: 4,
    subscribe: { visibilityMs: leaseMs },
    restart: { maxMs: 1_000 }, // the longest pause during an outage
    onError: ({ error }) => console.error(`will try again: ${error}`),
  },
);

for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => void group.drain());
await group.done;
await lockd.close();
await pool.end();
