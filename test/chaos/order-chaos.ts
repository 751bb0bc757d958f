/**
 * The sample application, while its programs, its server and its PostgreSQL are killed with -9:
 * first after each step of a commit, then at random. In the end each order has one row in a table
 * without a unique key, is counted once, and has one mail, which did not arrive before its row.
 * The checkouts, which use the outbox, have the same ids in their rows and their receipts.
 */
import assert from "node:assert/strict";
import { randomInt } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { createClient, type LockdClient, startConsumers } from "lockd";
import type pg from "pg";
import { freePort } from "../../examples/support/free-port.ts";
import { PostgresServer } from "../support/postgres.ts";
import { until } from "../support/until.ts";
import { CheckoutCustomers, createCheckouts } from "./order-checkouts.ts";
import type { Step } from "./order-probe.ts";
import { checkouts, OrderShop, type Victim } from "./order-shop.ts";

interface OrderChaosOptions {
  /** The random ones. */
  readonly kills: number;
  /** Kills each kind of process after each step, and not only a worker around its `COMMIT`. */
  readonly everyStep: boolean;
  /** Makes the sample wrong. */
  readonly separateCommits?: boolean;
  readonly log: (text: string) => void;
}

const steps: readonly Step[] = ["statement", "row", "prepared", "committed", "reported"];
const checkoutSteps: readonly Step[] = ["forwarded", "claimed", "prepared", "committed"];
const itemCount = 40;
/** New orders wait while so many have no mail. */
const backlogMax = 100;
const stallMsMax = 120_000;

/** As `until`, but it leaves the CPU to the processes that are starting. */
function patiently<T>(work: () => Promise<T>) {
  return until(() => work().catch((error) => sleep(250).then(() => Promise.reject(error))));
}

/** Sends orders and reads their mails. */
class Customers {
  sent = 0;
  /**
   * The order of each mail, by its message id: a mail may be delivered twice, but not sent twice.
   */
  readonly mails = new Map<string, number>();
  readonly mailsBeforeRows: number[] = [];
  readonly #ordering: Promise<void>;
  #isStopping = false;

  constructor(lockd: LockdClient, pool: pg.Pool) {
    this.#ordering = this.#order(lockd);
    startConsumers(lockd, [
      {
        queue: "mails",
        workers: 4,
        subscribe: { visibilityMs: 4_000 },
        restart: { maxMs: 500 },
        handler: async ({ message }) => {
          const id = Number(/\d+/.exec(await message.payload.text()));
          const { rowCount } = await patiently(() =>
            pool.query(`SELECT FROM orders WHERE id=${id}`),
          );
          if (rowCount === 0) this.mailsBeforeRows.push(id);
          this.mails.set(message.messageId, id);
        },
      },
    ]);
  }

  async stopOrdering(): Promise<void> {
    this.#isStopping = true;
    await this.#ordering;
  }

  async #order(lockd: LockdClient): Promise<void> {
    for (; !this.#isStopping; await sleep(50)) {
      if (this.sent - this.mails.size >= backlogMax) continue;
      const id = this.sent;
      const order = JSON.stringify({ id, item: `item-${id % itemCount}` });
      const options = { dedupeKey: `order-${id}`, dedupeWindowMs: 3_600_000 };
      await patiently(() => lockd.enqueue("orders", order, options));
      this.sent += 1;
    }
  }
}

/** @throws if `work` does not end */
function unlessStalled<T>(what: string, work: Promise<T>): Promise<T> {
  const stalled = sleep(stallMsMax, undefined, { ref: false });
  return Promise.race([work, stalled.then(() => assert.fail(`waited in vain for ${what}`))]);
}

/** Waits until a program has reached so many steps, so that a kill finds work in progress. */
async function untilWorking(shop: OrderShop, at: number, stepCount = 1): Promise<void> {
  let left = stepCount;
  const working = shop.next(at, ({ kind }) => kind === "step" && --left === 0);
  await unlessStalled(`program ${at} to work`, working);
}

async function killAfter(shop: OrderShop, step: Step, victim: Victim): Promise<void> {
  await untilWorking(shop, 0);
  const stopped = shop.next(0, ({ kind }) => kind === "stopped");
  shop.command(0, { stopAt: step });
  const { txnId } = await unlessStalled(`the step "${step}"`, stopped);
  await shop.kill(victim);
  shop.command(0, { resume: true });
  await shop.start(victim);
  // These kills leave the store prepared, so that somebody has to ask the database.
  const isLost = step === "prepared" && victim !== "server";
  if (!isLost && !(step === "committed" && victim === 0)) return;
  const { state } = await until(() => shop.lookups.get(txnId) ?? false);
  assert.equal(state, isLost ? "rollback" : "commit", `the outcome after "${step}"`);
}

/** Kills a checkout program after a step, and starts it while the server is down. */
async function killCheckoutAfter(shop: OrderShop, step: Step): Promise<void> {
  const [at] = checkouts;
  const stopped = shop.next(at, ({ kind }) => kind === "stopped");
  shop.command(at, { stopAt: step });
  await unlessStalled(`the step "${step}" of a checkout`, stopped);
  await killAndStart(shop, [at, "server"]);
}

/** Starts them in their order. A program exits if PostgreSQL is down when it starts. */
async function killAndStart(shop: OrderShop, victims: readonly Victim[]): Promise<void> {
  await Promise.all(victims.map((victim) => shop.kill(victim)));
  const starting: Promise<void>[] = [];
  for (const victim of victims) {
    // The checkouts before it in the list must take orders without it.
    if (victim === "server") await Promise.all(starting);
    await shop.start(victim);
    if (typeof victim === "number") starting.push(untilWorking(shop, victim));
  }
  await Promise.all(starting);
}

/** Returns how often each kind of process was killed. */
async function killAtRandom(shop: OrderShop, { kills, log }: OrderChaosOptions) {
  const killed = new Map<string, number>();
  for (let round = 1; round <= kills; round += 1) {
    const worker = randomInt(2);
    const checkout = checkouts[0] + randomInt(2);
    const single: [string, Victim[]][] = [
      ["PostgreSQL", ["postgres"]],
      ["the server", ["server"]],
      ["a worker", [worker]],
      ["a checkout program", [checkout]],
    ];
    const choices: typeof single = [
      ...single,
      ...single,
      ["both checkout programs", [...checkouts]],
      ["one of each", ["postgres", checkout, "server", worker]],
    ];
    // The first rounds take one of each, so that a short run misses none.
    const [kind = "", victims = []] =
      choices[round <= single.length ? round - 1 : randomInt(choices.length)] ?? [];
    await untilWorking(shop, victims.includes(checkout) ? checkout : worker, randomInt(1, 20));
    await sleep(randomInt(8));
    await killAndStart(shop, victims);
    killed.set(kind, (killed.get(kind) ?? 0) + 1);
    if (round % 25 === 0) log(`${round} kills, ${shop.lookups.size} outcomes looked up`);
  }
  return [...killed].map(([kind, count]) => `${count} of ${kind}`).join(", ");
}

/** @throws unless `ids` has each order once */
function assertOnce(what: string, ids: Iterable<number>, sent: number): void {
  const counts = new Array<number>(sent).fill(0);
  for (const id of ids) counts[id] = (counts[id] ?? 0) + 1;
  const wrong = counts.flatMap((count, id) => (count === 1 ? [] : `order ${id} has ${count}`));
  assert(wrong.length === 0 && counts.length === sent, `${what}: ${wrong.slice(0, 10).join(", ")}`);
}

async function checkResult(lockd: LockdClient, pool: pg.Pool, customers: Customers): Promise<void> {
  const { sent, mails, mailsBeforeRows } = customers;
  await patiently(async () => {
    const waiting = await pool.query("SELECT id, claimed_by, error FROM lockd.outbox LIMIT 5");
    assert.deepEqual(waiting.rows, [], "rows stay in the outbox");
    const { transactions } = await lockd.txn.list({ state: "pending" });
    assert.equal(transactions.filter(({ decider }) => decider).length, 0, "still prepared");
    for await (const { queue, ready, delayed, inFlight } of lockd.queues.list()) {
      assert.equal(ready + delayed + inFlight, 0, `${queue}: ${[ready, delayed, inFlight]}`);
    }
  });
  for await (const { queue, dead } of lockd.queues.list())
    assert(!dead, `${queue} has dead letters`);
  const { rows } = await pool.query<{ id: number }>("SELECT id FROM orders");
  const ids = rows.map(({ id }) => id);
  assertOnce("rows", ids, sent);
  assertOnce("mails", mails.values(), sent);
  assert.deepEqual(mailsBeforeRows, [], "mails came before their rows");
  for (let item = 0; item < Math.min(itemCount, sent); item += 1) {
    const { count } = await lockd.load<{ count: number }>(`sold/item-${item}`, { public: true });
    assert.equal(count, Math.ceil((sent - item) / itemCount), `the count of item ${item}`);
  }
  const database = await lockd.postgres(pool);
  assert.deepEqual(await database.settle(), { settled: [], unsettled: [] });
  assert.deepEqual((await pool.query("TABLE lockd.outcomes")).rows, [], "outcome rows are left");
}

async function run(shop: OrderShop, lockd: LockdClient, pool: pg.Pool, o: OrderChaosOptions) {
  await pool.query("CREATE TABLE orders (id integer, item text); CREATE INDEX ON orders (id)");
  await pool.query(createCheckouts);
  await shop.start("server");
  for (const at of [0, ...checkouts]) await shop.start(at);
  const checkoutCustomers = new CheckoutCustomers(lockd, shop.checkoutPorts);
  const customers = new Customers(lockd, pool);
  await Promise.all([0, ...checkouts].map((at) => untilWorking(shop, at)));
  const aimed: (readonly [Step, Victim])[] = o.everyStep
    ? ([0, "server", "postgres"] as const).flatMap((one) => steps.map((at) => [at, one] as const))
    : [
        ["prepared", 0],
        ["committed", 0],
      ];
  // First, so that the claim of the dead program ends while the others are killed.
  const aimedAtCheckout = checkoutSteps.slice(0, o.everyStep ? undefined : 1);
  for (const step of aimedAtCheckout) await killCheckoutAfter(shop, step);
  for (const [step, victim] of aimed) await killAfter(shop, step, victim);
  await shop.start(1);
  await untilWorking(shop, 1);
  const killed = await killAtRandom(shop, o);
  await Promise.all([customers.stopOrdering(), checkoutCustomers.stopOrdering()]);
  await checkResult(lockd, pool, customers);
  const checkedOut = await checkoutCustomers.check(pool);

  const lookups = [...shop.lookups.values()];
  const count = (isOrphan: boolean, state: string): number =>
    lookups.filter((one) => one.isOrphan === isOrphan && one.state === state).length;
  assert(count(true, "commit") > 0 && count(true, "rollback") > 0, "recovery had nothing to do");
  return (
    `${aimed.length + aimedAtCheckout.length} kills after a step and ${o.kills} at random ` +
    `(${killed}); ${checkedOut}; ` +
    `${customers.sent} orders, each with one row, count and mail. For killed workers, ` +
    `recovery committed ${count(true, "commit")} prepared transactions and rolled back ` +
    `${count(true, "rollback")}; for living ones, the database was asked about ` +
    `${count(false, "commit")} commits and ${count(false, "rollback")} rollbacks`
  );
}

async function inShop(postgres: PostgresServer, options: OrderChaosOptions): Promise<string> {
  const database = await postgres.database();
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-orders-"));
  const port = await freePort();
  const { separateCommits = false } = options;
  const databaseUrl = database.url;
  const ports = { port, checkoutPorts: [await freePort(), await freePort()] };
  const shop = new OrderShop({ directory, ...ports, postgres, databaseUrl, separateCommits });
  const lockd = createClient({ endpoints: `http://127.0.0.1:${port}` });
  try {
    return await Promise.race([run(shop, lockd, database.pool(), options), shop.failed]);
  } finally {
    const complaints = options.everyStep ? shop.complaints : [];
    for (const [line, count] of complaints)
      options.log(`the programs said ${count} times: ${line}`);
    await lockd.close();
    await shop.close();
    rmSync(directory, { recursive: true });
  }
}

/**
 * A run of 100 kills or more takes every step, and first shows that this test can fail.
 * @throws when an order is missing or doubled anywhere, or something stays unfinished
 */
export async function runOrderChaos(kills: number, log: (text: string) => void): Promise<string> {
  const postgres = await PostgresServer.start();
  const everyStep = kills >= 100;
  try {
    if (everyStep) {
      const wrong = inShop(postgres, { kills: 0, everyStep: false, separateCommits: true, log });
      await assert.rejects(wrong, /rows: order \d+ has [2-9]/);
      log("with two separate commits, an order was stored twice and the test has noticed");
    }
    return await inShop(postgres, { kills, everyStep, log });
  } finally {
    await postgres.stop();
  }
}
