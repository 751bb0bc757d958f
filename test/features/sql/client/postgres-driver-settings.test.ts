/** No setting or plugin of a driver changes what lockd sends or reads through it. */
import pg from "pg";
import { expect, test } from "vitest";
import { postgresAdapter } from "../../../../src/features/sql/client/postgres/adapter.ts";
import { literal } from "../../../../src/features/sql/platform/statements.ts";
import { openLockd, type PostgresDriver } from "../../../../src/index.ts";
import { freshDatabase, sharedPostgres } from "../../../support/postgres.ts";
import { awkwardText, drain, rowCount } from "./outbox-set-up.ts";

type Run = (text: string) => Promise<object[]>;

/** A driver that lockd does not know. `around` gets each statement. */
function driverOn(
  pool: pg.Pool,
  around: (run: Run, text: string) => Promise<unknown>,
): PostgresDriver<Run> {
  return {
    async transaction(work) {
      const client = await pool.connect();
      try {
        await client.query("BEGIN");
        await work(async (text) => (await client.query(text)).rows);
        await client.query("COMMIT");
      } catch (error) {
        await client.query("ROLLBACK");
        throw error;
      } finally {
        client.release();
      }
    },
    query: around,
  };
}

function parsed(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return text;
  }
}

function eachColumn(change: (column: [string, string]) => [string, unknown]) {
  return async (run: Run, text: string) =>
    (await run(text)).map((row) => Object.fromEntries(Object.entries(row).map(change)));
}

const plugins = {
  "replaces placeholders": (run: Run, text: string) => run(text.replace(/[?$@%]|(?<!:):\w/g, "!")),
  "shortens blanks": (run: Run, text: string) => run(text.replace(/\s+/g, " ")),
  "parses columns": eachColumn(([name, value]) => [name, parsed(value)]),
  "renames columns": eachColumn(([name, value]) => [name.toUpperCase(), value]),
};

const options = { attributes: { [awkwardText]: awkwardText }, dedupeKey: "confirm?id=$1" };

test.for(Object.entries(plugins))(
  "a driver that %s changes nothing",
  async ([name, plugin], context) => {
    const role = `{"${name}":"?"}`;
    const database = await (await sharedPostgres(context)).database({}, `["${name} %s"]`);
    await database.admin(`CREATE ROLE ${pg.escapeIdentifier(role)} SUPERUSER ROLE app`);
    const pool = database.pool({ options: `-c role=${role.replace(" ", "\\ ")}` });
    const driver = driverOn(pool, plugin);
    await using lockd = await openLockd({ store: "mem://" });
    const shop = await lockd.postgres(driver);
    await shop.transaction(async (tx) => {
      await tx.enqueue("mails", "staged");
      await tx.sql((t) => shop.enqueue(t, "1e3", awkwardText, options));
    });
    await shop.settle();
    await lockd.enqueue("1e3", "a duplicate", options);
    const message = await lockd.dequeue("1e3", { owner: "test", waitMs: 0 });
    expect(message?.attributes).toEqual(options.attributes);
    expect(await message?.payload.text()).toBe(awkwardText);
    expect([await drain(lockd, "1e3"), await drain(lockd, "mails")]).toEqual([[], ["staged"]]);
    expect(await rowCount(database)).toBe(0);
  },
);

test("the search for deadlocks has nothing that looks like a placeholder", async (context) => {
  const sent: string[] = [];
  const driver = driverOn((await freshDatabase(context)).pool(), (run, text) => {
    sent.push(text);
    return run(text);
  });
  const { lockWaits } = await postgresAdapter(driver);
  expect(await lockWaits?.list()).toEqual([]);
  expect(sent.filter((text) => /[?$]/.test(text))).toEqual([]);
});

test("a pool's type parsers change nothing, also in a further database", async (context) => {
  const types = { getTypeParser: () => parsed };
  await using lockd = await openLockd({ store: "mem://" });
  const shop = await lockd.postgres((await freshDatabase(context)).pool({ types }));
  const billing = await shop.with((await freshDatabase(context)).pool({ types }));
  await shop.transaction(async (tx) => {
    await tx.sql((t) => shop.enqueue(t, "1e3", awkwardText, options));
    await tx.on(billing).sql((db) => db.query("CREATE TABLE invoices ()"));
  });
  await shop.settle();
  expect(await drain(lockd, "1e3")).toEqual([awkwardText]);
});

test.for(["on", "off"])(
  "literals keep their text with standard strings %s",
  async (value, context) => {
    const database = await freshDatabase(context, { standard_conforming_strings: value });
    const characters = Array.from({ length: 300 }, (_, code) => String.fromCharCode(code + 1));
    // A hexadecimal digit follows each escape.
    const text = `${characters.join("a")}🔒`;
    expect(await database.query(`SELECT ${literal(text)} AS text`)).toEqual([{ text }]);
  },
);
