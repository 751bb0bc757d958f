/** Takes orders over HTTP, and sends each a receipt. checkout.ts LOCKD_URL POSTGRES_URL PORT */
import { once } from "node:events";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { createClient } from "lockd";
import pg from "pg";
import { type Order, queuesOf } from "./queues.ts";

const [endpoints = "", connectionString, port] = process.argv.slice(2);

const lockd = createClient({ endpoints });
const pool = new pg.Pool({ connectionString });
// pg ends the process at a broken connection that nobody listens to, idle or in use.
pool.on("error", (error) => console.error(`an idle connection broke: ${error.message}`));
pool.on("connect", (db) => db.on("error", () => {}));
const shop = await lockd.postgres(pool); // also forwards what a dead program has left
const { receipts } = queuesOf(lockd);

async function checkOut(order: unknown): Promise<void> {
  const { id, item } = order as Order;
  const db = await pool.connect();
  try {
    await db.query("BEGIN");
    await db.query("INSERT INTO checkouts (id, item) VALUES ($1, $2)", [id, item]);
    await receipts.in(shop, db).enqueue({ orderId: id });
    await db.query("COMMIT"); // the row and the receipt, or neither; also while lockd is down
    db.release();
  } catch (error) {
    db.release(true); // closes the connection, which rolls back
    throw error;
  }
}

const server = createServer(async (request, response) => {
  try {
    await checkOut(await json(request));
    response.writeHead(201).end();
  } catch (error) {
    console.error(`an order has failed: ${error}`);
    response.writeHead(500).end();
  }
}).listen(Number(port), "127.0.0.1");

for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => server.close());
await once(server, "close");
await lockd.close();
await pool.end();
