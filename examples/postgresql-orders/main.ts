/**
 * Sixty orders, and a worker that is killed twice: sixty rows, a count of sixty, sixty mails. Then
 * ten checkouts while the server is down, by a program that is killed: ten rows, ten receipts.
 */
import path from "node:path";
import { createClient } from "lockd";
import pg from "pg";
import { freePort } from "../support/free-port.ts";
import { temporaryPostgres } from "../support/postgres.ts";
import {
  check,
  inSandbox,
  lockdProgram,
  Program,
  until,
  untilReachable,
} from "../support/sandbox.ts";
import { queuesOf } from "./queues.ts";

const worker = path.join(import.meta.dirname, "worker.ts");
const checkout = path.join(import.meta.dirname, "checkout.ts");
const items = ["tea", "coffee", "cocoa"];
const orders = Array.from({ length: 60 }, (_, id) => ({
  id,
  item: items[id % items.length] ?? "",
}));

await inSandbox(async (directory, use) => {
  const connectionString = await temporaryPostgres(use);
  if (connectionString === undefined) return;
  const pool = new pg.Pool({ connectionString });
  use({ close: () => pool.end() });
  // Without a unique key, an order that was stored twice would show.
  await pool.query("CREATE TABLE orders (id integer, item text)");
  const rows = async () => (await pool.query("SELECT id, item FROM orders ORDER BY id")).rows;

  const address = `127.0.0.1:${await freePort()}`;
  const serve = ["serve", "--store", `disk://${directory}/store`, "--listen", address];
  const startServer = () =>
    use(
      new Program(lockdProgram, [...serve, "--log-level=error"], { LOCKD_CONFIG_DIR: directory }),
    );
  const server = startServer();
  const endpoints = `http://${address}`;
  const lockd = use(createClient({ endpoints }));
  await untilReachable("the server", () => lockd.describe("sold/tea"));
  await queuesOf(lockd).orders.enqueueMany(orders.map((payload) => ({ payload })));

  const start = () => use(new Program(worker, [endpoints, connectionString]));
  for (const stored of [10, 30]) {
    const mortal = start();
    await until(`${stored} rows`, async () => (await rows()).length >= stored);
    mortal.send("SIGKILL");
    check((await mortal.end()) === "SIGKILL", "a worker was killed");
  }
  const last = start();
  const messagesIn = async (name: string): Promise<number> => {
    for await (const { queue, ready, delayed, inFlight } of lockd.queues.list()) {
      if (queue === name) return ready + delayed + inFlight;
    }
    return 0;
  };
  await until("the last worker empties the queue", async () => (await messagesIn("orders")) === 0);

  check(JSON.stringify(await rows()) === JSON.stringify(orders), "each order has one row");
  for (const item of items) {
    const { count } = await lockd.load<{ count: number }>(`sold/${item}`, { public: true });
    check(count === orders.length / items.length, `${item} was sold ${count} times`);
  }
  check((await messagesIn("mails")) === orders.length, `${orders.length} mails are waiting`);
  last.send("SIGTERM");
  await last.end();

  await pool.query("CREATE TABLE checkouts (id integer, item text)");
  const port = String(await freePort());
  const startCheckout = () => use(new Program(checkout, [endpoints, connectionString, port]));
  const post = (order: unknown) =>
    fetch(`http://127.0.0.1:${port}`, { method: "POST", body: JSON.stringify(order) });
  const first = startCheckout();
  await until("the first checkout", () => post(orders[0]).then(Boolean, () => false));
  server.send("SIGKILL");
  await server.end();
  for (const order of orders.slice(1, 10)) await post(order);
  check((await pool.query("TABLE checkouts")).rowCount === 10, "ten checkouts, nine without lockd");
  first.send("SIGKILL");
  await first.end();
  startServer();
  await untilReachable("the server", () => lockd.describe("sold/tea"));
  startCheckout();
  await until("an empty outbox", async () => !(await pool.query("TABLE lockd.outbox")).rowCount);
  check((await messagesIn("receipts")) === 10, "the next program has forwarded ten receipts");
});
