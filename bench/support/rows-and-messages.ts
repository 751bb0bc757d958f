/** One run of bench/txn-postgres.ts, as a program: it takes a `RowsLoad` and prints its result. */
import assert from "node:assert/strict";
import { createClient, openLockd } from "lockd";
import pg from "pg";
import { cpuMicrosOf } from "./children.ts";
import { drive, type LoadResult } from "./load.ts";

export type Way = "jointly" | "outbox" | "apart" | "bare";

export interface RowsLoad {
  readonly way: Way;
  readonly seconds: number;
  readonly databaseUrl: string;
  /** Of the server, or without a `pid` of the store. */
  readonly url: string;
  readonly pid: number | undefined;
}

/** The additions are for one cycle, and include the warm-up. */
export type RowsResult = LoadResult & {
  readonly statements: number;
  readonly backendMicros: number;
};

const connections = 16;
const warmUpSeconds = 5;
const { way, seconds, databaseUrl, url, pid } = JSON.parse(process.argv[2] ?? "") as RowsLoad;

const logger = { debug() {}, warn: (event: string) => process.nextTick(assert.fail, event) };
const lockd =
  pid === undefined
    ? await openLockd({ store: url, logger })
    : createClient({ endpoints: url, logger });
const pool = new pg.Pool({ connectionString: databaseUrl, max: connections + 1 });
const backends: number[] = [];
let statements = 0;
pool.on("connect", (client) => {
  backends.push(Reflect.get(client, "processID"));
  Reflect.get(client, "connection").on("readyForQuery", () => statements++);
});
await pool.query(
  "DROP TABLE IF EXISTS users; CREATE TABLE users (id bigint PRIMARY KEY, name text)",
);
const shop = await lockd.postgres(pool);

let count = 0;
const name = "x".repeat(100);
const insert = (db: pg.Pool | pg.PoolClient) =>
  db.query("INSERT INTO users VALUES ($1, $2)", [count++, name]);

const cycles: Readonly<Record<Way, () => Promise<void>>> = {
  jointly: () =>
    shop.transaction(async (tx) => {
      await tx.sql(insert);
      await tx.enqueue("mails", name);
    }),
  async outbox() {
    const db = await pool.connect();
    await db.query("BEGIN");
    await insert(db);
    await shop.enqueue(db, "mails", name);
    await db.query("COMMIT");
    db.release();
  },
  async apart() {
    const db = await pool.connect();
    await db.query("BEGIN");
    await insert(db);
    await db.query("COMMIT");
    db.release();
    await lockd.transaction((tx) => tx.enqueue("mails", name));
  },
  async bare() {
    await insert(pool);
    await lockd.enqueue("mails", name);
  },
};

const result = await drive(
  { url, cpuMicros: () => (pid === undefined ? 0 : cpuMicrosOf(pid).own) },
  () => ({ cycles: Array.from({ length: connections }, () => cycles[way]), finish() {} }),
  { connections, seconds, warmUpSeconds },
);
// Rows that pile up in the outbox would count as speed.
const waiting = (await pool.query("SELECT count(*)::int FROM lockd.outbox")).rows[0].count;
assert(waiting < result.cyclesPerSecond / 2, `${waiting} rows wait in the outbox`);
const backendMicros = backends.reduce((sum, backend) => sum + cpuMicrosOf(backend).own, 0) / count;
console.log(JSON.stringify({ ...result, statements: statements / count, backendMicros }));

assert.equal((await pool.query("SELECT count(*)::int FROM users")).rows[0].count, count);
await shop.settle();
const [mails] = await Array.fromAsync(lockd.queues.list());
assert(mails?.ready === count || mails?.atLeast !== undefined, "messages are missing");
await lockd.close();
await pool.end();
