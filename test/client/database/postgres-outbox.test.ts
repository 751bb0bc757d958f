/** `Database.enqueue` on a real PostgreSQL. */
import { execFileSync } from "node:child_process";
import { Readable } from "node:stream";
import type pg from "pg";
import { describe, expect, type TestContext, test } from "vitest";
import { type Lockd, type OpenOptions, openLockd } from "../../../src/index.ts";
import { freshDatabase, type TestDatabase } from "../../support/postgres.ts";
import { until } from "../../support/until.ts";

async function open(context: TestContext, database: TestDatabase, options?: Partial<OpenOptions>) {
  const warnings: string[] = [];
  const logger = { debug() {}, warn: (event: string) => void warnings.push(event) };
  const lockd = await openLockd({ store: "mem://", logger, ...options });
  const pool = database.pool();
  context.onTestFinished(() => lockd.close().then(() => pool.end()));
  return { lockd, pool, warnings, shop: await lockd.postgres(pool) };
}

async function inTransaction(pool: pg.Pool, work: (t: pg.PoolClient) => unknown, end = "COMMIT") {
  const t = await pool.connect();
  await t.query("BEGIN");
  try {
    await work(t);
  } finally {
    await t.query(end).finally(() => t.release());
  }
}

async function drain(lockd: Lockd, queue: string, namespace?: string): Promise<string[]> {
  const texts: string[] = [];
  for (;;) {
    const message = await lockd.dequeue(queue, { owner: "test", waitMs: 0, namespace });
    if (message === null) return texts;
    texts.push(await message.payload.text());
    await message.ack();
  }
}

const isEmpty = async (database: TestDatabase) =>
  (await database.query("TABLE lockd.outbox")).length === 0;

describe("a message in the application's transaction", () => {
  test("commits and rolls back with it, savepoints included", async (context) => {
    const database = await freshDatabase(context);
    const { lockd, pool, shop, warnings } = await open(context, database);
    await inTransaction(pool, (t) => shop.enqueue(t, "mails", "undone"), "ROLLBACK");
    await inTransaction(pool, async (t) => {
      await shop.enqueue(t, "mails", "first");
      await t.query("SAVEPOINT one");
      await shop.enqueue(t, "mails", "undone too");
      await t.query("ROLLBACK TO SAVEPOINT one");
      await shop.enqueue(t, "mails", "last");
      await shop.settle();
      expect(await drain(lockd, "mails")).toEqual([]);
    });
    await until(() => isEmpty(database));
    expect(await drain(lockd, "mails")).toEqual(["first", "last"]);
    expect(warnings).toEqual([]);
  });
});
