/** What the tests of the outbox on a real PostgreSQL share. */
import type pg from "pg";
import type { TestContext } from "vitest";
import { type ClientLogger, type Lockd, openLockd } from "../../../../src/index.ts";
import type { TestDatabase } from "../../../support/postgres.ts";

type Connect = (logger: ClientLogger) => Lockd | Promise<Lockd>;

/** Has what drivers take for placeholders, quotes and comments. */
export const awkwardText = `a?b ?? \\? $1 $$ $& \${c} :d :e: @f %s {g} 'h' "i";  /* -- \\x3f é\\`;

/** A program that has opened the database. By default it has a store of its own. */
export async function program(
  context: TestContext,
  database: TestDatabase,
  connect: Connect = (logger) => openLockd({ store: "mem://", logger }),
) {
  const warnings: string[] = [];
  const lockd = await connect({ debug() {}, warn: (event) => void warnings.push(event) });
  const pool = database.pool();
  context.onTestFinished(() => lockd.close().then(() => pool.end()));
  const shop = await lockd.postgres(pool);
  const inTransaction = async (work: (t: pg.PoolClient) => unknown, end = "COMMIT") => {
    const t = await pool.connect();
    await t.query("BEGIN");
    try {
      await work(t);
    } finally {
      await t.query(end).finally(() => t.release());
    }
  };
  /** Commits messages as a program does that dies right after its `COMMIT`. */
  const commitAndDie = (work: (t: pg.PoolClient) => unknown) =>
    inTransaction(async (t) => {
      await work(t);
      await shop.close();
    });
  return { lockd, pool, shop, warnings, inTransaction, commitAndDie };
}

/** Takes every message of a queue, and returns their payloads. */
export async function drain(lockd: Lockd, queue: string, namespace?: string): Promise<string[]> {
  const texts: string[] = [];
  for (;;) {
    const message = await lockd.dequeue(queue, { owner: "test", waitMs: 0, namespace });
    if (message === null) return texts;
    texts.push(await message.payload.text());
    await message.ack();
  }
}

export async function rowCount(database: TestDatabase): Promise<number> {
  return (await database.admin("SELECT FROM lockd.outbox")).length;
}
