/** Stores, counts and confirms each order exactly once. worker.ts LOCKD_URL POSTGRES_URL */
import { createClient, startConsumers } from "lockd";
import pg from "pg";

const [endpoints = "", connectionString] = process.argv.slice(2);
/** How long a worker that has died keeps its message and its key. The default is 30 s. */
const leaseMs = 4_000;

const lockd = createClient({ endpoints });
const pool = new pg.Pool({ connectionString, max: 5 }); // one for each worker, and one for lockd
pool.on("error", (error) => console.error(`an idle connection broke: ${error.message}`));
const shop = await lockd.postgres(pool); // also finishes what a dead worker has left

const consumers = startConsumers(lockd, [
  {
    queue: "orders",
    database: shop,
    workers: 4,
    subscribe: { visibilityMs: leaseMs },
    restart: { maxMs: 1_000 }, // the longest pause during an outage
    onError: ({ error }) => console.error(`will try again: ${error}`),
    handler: async ({ message, tx }) => {
      const { id, item } = await message.payload.json<{ id: number; item: string }>();
      const sold = await tx.acquire({ key: `sold/${item}`, ttlMs: leaseMs });
      await sold.mutate("/count++");
      await tx.sql((db) => db.query("INSERT INTO orders (id, item) VALUES ($1, $2)", [id, item]));
      await tx.enqueue("mails", `thank you for order ${id}`);
    }, // the order leaves the queue, and the count, the row and the mail appear; or none of these
  },
]);

for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => void consumers.drain());
await consumers.done;
await lockd.close();
await pool.end();
