/** The work of lockd's statements does not depend on what PostgreSQL believes about its tables. */
import type pg from "pg";
import { expect, type TestContext, test } from "vitest";
import { claimRowsMax } from "../../../../src/features/sql/client/outbox/outbox-table.ts";
import { postgresAdapter } from "../../../../src/features/sql/client/postgres/adapter.ts";
import { freshDatabase, sharedPostgres } from "../../../support/postgres.ts";
import { drain, program } from "./outbox-set-up.ts";

interface PlanNode {
  readonly "Actual Rows": number;
  readonly "Actual Loops": number;
  readonly "Rows Removed by Filter"?: number;
  readonly "Rows Removed by Join Filter"?: number;
  readonly Plans?: readonly PlanNode[];
}

/** The most rows that one step of a plan has looked at. */
function rowsOf(node: PlanNode): number {
  const removed =
    (node["Rows Removed by Filter"] ?? 0) + (node["Rows Removed by Join Filter"] ?? 0);
  const own = (node["Actual Rows"] + removed) * node["Actual Loops"];
  return Math.max(own, ...(node.Plans ?? []).map(rowsOf));
}

/** Each makes the statements that leave a table empty, and its statistics misleading. */
type History = (table: string, fill: (count: number, name: string) => string) => string[];

const histories: Record<string, History> = {
  "never analysed": () => [],
  "analysed while empty": (table) => [`VACUUM ANALYZE ${table}`],
  "analysed with only dead rows": (table, fill) => [
    fill(500, "own"),
    `DELETE FROM ${table}`,
    `ANALYZE ${table}`,
  ],
  "vacuumed with one row on its last page": (table, fill) => [
    fill(5000, "own"),
    `DELETE FROM ${table} WHERE ctid <> (SELECT max(ctid) FROM ${table})`,
    `VACUUM ANALYZE ${table}`,
    `DELETE FROM ${table}`,
  ],
  "analysed while full of other values": (table, fill) => [
    fill(2000, "another"),
    `ANALYZE ${table}`,
    `DELETE FROM ${table}`,
  ],
  "analysed while full of like values": (table, fill) => [
    fill(2000, "own"),
    `ANALYZE ${table}`,
    `DELETE FROM ${table}`,
  ],
};

const backlog = 4000;

/** An adapter whose driver first runs each statement under `EXPLAIN ANALYZE`, and undoes that. */
async function explainedAdapter(context: TestContext) {
  const database = await freshDatabase(context);
  const pool = database.pool();
  context.onTestFinished(() => pool.end());
  let counts: number[] | undefined;
  const adapter = await postgresAdapter<pg.PoolClient>({
    async transaction(work) {
      const db = await pool.connect();
      try {
        await db.query("BEGIN");
        const result = await work(db);
        await db.query("COMMIT");
        return result;
      } finally {
        await db.query("ROLLBACK").finally(() => db.release());
      }
    },
    async query(db, text) {
      if (counts !== undefined && /lockd\.(outbox|outcomes)/.test(text)) {
        await db.query("SAVEPOINT explained");
        const { rows } = await db.query(`EXPLAIN (ANALYZE, TIMING off, FORMAT JSON) ${text}`);
        await db.query("ROLLBACK TO explained");
        const [{ Plan, JIT }] = rows[0]["QUERY PLAN"];
        expect(JIT, `compiled: ${text}`).toBeUndefined();
        counts.push(rowsOf(Plan));
      }
      return (await db.query(text)).rows;
    },
  });
  const expectRowsAtMost = async <T>(most: number, call: () => Promise<T>): Promise<T> => {
    counts = [];
    const result = await call();
    expect(counts).not.toEqual([]);
    expect.soft(Math.max(...counts), String(call)).toBeLessThanOrEqual(most);
    return result;
  };
  const fillAfter = async (history: History, ...[table, fill]: Parameters<History>) => {
    const manual = `ALTER TABLE ${table} SET (autovacuum_enabled = off)`;
    for (const text of [manual, ...history(table, fill), fill(backlog, "own")]) {
      await pool.query(text);
    }
  };
  return { adapter, expectRowsAtMost, fillAfter };
}

test.for(Object.entries(histories))(
  "a batch reads only its own rows of an outbox that was %s",
  async ([, history], context) => {
    const { adapter, expectRowsAtMost, fillAfter } = await explainedAdapter(context);
    const { outbox } = adapter;
    const fingerprint = await adapter.fingerprint?.();
    const fill = (count: number, store: string): string => `INSERT INTO lockd.outbox
      (store, id, fingerprint, namespace, queue, options, payload)
      SELECT '${store}', 'writer-' || n, '${fingerprint}', 'default', 'mails', '{}', 'x'
      FROM generate_series(1, ${count}) AS n`;
    await fillAfter(history, "lockd.outbox", fill);
    const stores = ["own", "address"];
    const rest = { formerStores: ["former"], skipped: [], ignoresClaims: false, transactions: [] };
    const request = { forwarder: "forwarder", stores, ...rest };

    await expectRowsAtMost(1, () => outbox.attend(stores));
    const { rows } = await expectRowsAtMost(claimRowsMax + 1, () => outbox.claim(request));
    expect(rows).toHaveLength(claimRowsMax);
    const outcome = {
      forwarded: rows.slice(0, 300),
      refused: rows.slice(300, 400).map((row) => ({ ...row, error: "too large" })),
      returned: rows.slice(400),
    };
    await expectRowsAtMost(claimRowsMax, () => outbox.finish("forwarder", outcome));
    // These two concern the whole table.
    await expectRowsAtMost(backlog, () => outbox.takeOver(stores));
    expect(await expectRowsAtMost(backlog, () => outbox.groups())).toMatchObject([
      { state: "refused", count: 100, oldest: { id: "writer-301" } },
      { state: "waiting", count: backlog - 400, oldest: { id: "writer-401" } },
    ]);
  },
);

test.for(Object.entries(histories))(
  "a statement reads only its own outcome rows of a table that was %s",
  async ([, history], context) => {
    const { adapter, expectRowsAtMost, fillAfter } = await explainedAdapter(context);
    const fill = (count: number, name: string): string => `INSERT INTO lockd.outcomes
      SELECT '${name}-' || md5(n::text), 'commit' FROM generate_series(1, ${count}) AS n`;
    await fillAfter(history, "lockd.outcomes", fill);

    const page = await expectRowsAtMost(1000, () => adapter.rows("own"));
    const txnIds = page.map(({ txnId }) => txnId);
    await expectRowsAtMost(txnIds.length, () => adapter.forget(txnIds));
    await expectRowsAtMost(1, () => adapter.outcome("unknown"));
    // The fingerprint comes from the list of databases, which has one for each test.
    await expectRowsAtMost(100, async () => {
      const transaction = await adapter.begin();
      await transaction.prepare(["new"]);
      await transaction.commit();
    });
  },
);

test("a claim leaves a copied row that has the position of a claimed one", async (context) => {
  const database = await freshDatabase(context);
  const adapter = await postgresAdapter(database.pool());
  const own = await adapter.fingerprint?.();
  await database.query(`INSERT INTO lockd.outbox
    (store, position, id, fingerprint, namespace, queue, options, payload) OVERRIDING SYSTEM VALUE
    VALUES ('own', 1, 'new', '${own}', 'default', 'mails', '{}', ''),
      ('address', 1, 'copied', 'another', 'default', 'mails', '{}', '')`);
  const rest = { formerStores: [], skipped: [], ignoresClaims: false, transactions: [] };
  const { rows } = await adapter.outbox.claim({
    forwarder: "f",
    stores: ["own", "address"],
    ...rest,
  });
  expect(rows.map(({ id }) => id)).toEqual(["new"]);
});

test("the program keeps its planner settings, also behind a pooler", async (context) => {
  const pooler = await (await sharedPostgres(context)).pooler(context);
  context.onTestFinished(() => pooler.stop());
  const database = (await freshDatabase(context)).at(pooler.port);
  const { lockd, shop, pool, inTransaction } = await program(context, database);
  const changed = `SELECT name FROM pg_settings
    WHERE category LIKE 'Query Tuning%' AND setting <> reset_val`;
  await inTransaction(async (t) => {
    await shop.enqueue(t, "mails", "hello");
    expect((await t.query(changed)).rows).toEqual([]);
  });
  await shop.settle();
  expect(await drain(lockd, "mails")).toEqual(["hello"]);
  const sessions = [1, 2, 3].map(() => pool.query(changed));
  for (const { rows } of await Promise.all(sessions)) expect(rows).toEqual([]);
});
