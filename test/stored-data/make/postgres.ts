/** Dumps a database that holds a store of a release, and what a crashed program has left in it. */
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import path from "node:path";
import pg from "pg";
import { PostgresServer } from "../../support/postgres.ts";
import { writeNotes } from "../fixture.ts";
import { isSince } from "../samples/samples.ts";
import { copyStore, fillStore } from "./fill-store.ts";
import type { ReleasedCode } from "./released-code.ts";

export async function makePostgres(code: ReleasedCode, work: string, content: string) {
  const server = await PostgresServer.start();
  const database = await server.database({}, "shop");
  const [bin] = await database.admin("SELECT setting FROM pg_config WHERE name = 'BINDIR'");
  await using crashed = await fillStore(code, {
    url: database.url,
    isLog: true,
    encryption: { disabled: true },
  });
  writeNotes(content, crashed.notes);
  // lockd deletes these later. They are compressed already, and would be most of the archive.
  const checkpoints = "FROM lockd.store WHERE name LIKE '%checkpoint/%'";
  await database.query(`DELETE ${checkpoints} AND name < (SELECT max(name) ${checkpoints})`);

  // The program has a store of its own, because it would finish what the crash has left in that one.
  const lockd = await code.openLockd({ store: `disk://${work}/program` });
  const pool = database.pool();
  const shop = await lockd.postgres(pool);
  await pool.query("CREATE TABLE orders (item text)");
  const committed = Promise.withResolvers<void>();
  void shop
    .transaction(async (tx) => {
      await (await tx.acquire("sold")).save("tea");
      await tx.sql((connection) => connection.query("INSERT INTO orders VALUES ('tea')"));
      hangAfterNextCommit(committed.resolve);
    })
    .catch(committed.reject);
  await committed.promise;
  if (isSince(code.release, "0.4.0")) {
    const connection = await pool.connect();
    await connection.query("BEGIN");
    await shop.enqueue(connection, "mails", "Grüße", { attributes: { to: "ada" }, priority: 3 });
    await connection.query("COMMIT");
  }
  // Synchronous, so that the program can neither forward the row nor finish its transaction.
  const flags = ["--inserts", "--no-owner", "--no-privileges", database.url];
  const dump = execFileSync(path.join(String(bin?.setting), "pg_dump"), flags, {
    env: {},
    encoding: "utf8",
    maxBuffer: Infinity,
  });
  // Without the commands for psql, any driver can run it.
  writeFileSync(path.join(content, "dump.sql"), dump.replace(/^\\(un)?restrict .*\n/gm, ""));
  copyStore(path.join(work, "program"), path.join(content, "program"));
}

/** The database commits, but the program never hears of it. */
function hangAfterNextCommit(onCommit: () => void): void {
  const { query } = pg.Client.prototype;
  Object.assign(pg.Client.prototype, {
    query(this: pg.Client, ...args: [string | pg.QueryConfig]) {
      const result: Promise<unknown> = Reflect.apply(query, this, args);
      const [statement] = args;
      const text = typeof statement === "string" ? statement : statement.text;
      if (!/\bCOMMIT\b/.test(text)) return result;
      pg.Client.prototype.query = query;
      void result.then(onCommit);
      return new Promise(() => {});
    },
  });
}
