import type pg from "pg";
import type { DeciderFixture, FurtherFixture } from "../../../src/conformance/conformance.ts";
import { overriding } from "../../../src/conformance/program.ts";
import {
  type PostgresOptions,
  postgresAdapter,
} from "../../../src/features/sql/client/postgres/adapter.ts";
import { postgresResourceManager } from "../../../src/features/sql/client/postgres/resource-manager.ts";
import type { PostgresServer } from "../../support/postgres.ts";
import { until } from "../../support/until.ts";

const schema = `CREATE TABLE orders (value text);
  CREATE TABLE once (n int UNIQUE DEFERRABLE INITIALLY DEFERRED)`;

/**
 * A new database whose commits are asynchronous by default, as both kinds of fixture. It is made
 * when a case first connects.
 */
export function postgresFixtures(serverOf: () => Promise<PostgresServer>) {
  const open = async () => {
    const server = await serverOf();
    const database = await server.database({ synchronous_commit: "off" });
    await database.query(`SET synchronous_commit = on; ${schema}`);
    return { server, database, pool: database.pool() };
  };
  let opening: ReturnType<typeof open> | undefined;
  let elsewhere: pg.Pool | undefined;
  const opened = () => {
    opening ??= open();
    return opening;
  };
  const movablePool = async (): Promise<pg.Pool> => {
    const { pool } = await opened();
    return overriding(() => elsewhere ?? pool, {});
  };
  const leadingTo = async (pool: pg.Pool, work: () => Promise<void>): Promise<void> => {
    elsewhere = pool;
    await work().finally(() => {
      elsewhere = undefined;
    });
    await pool.end();
  };
  const common = {
    insert: (db: pg.PoolClient, value: string) =>
      db.query("INSERT INTO orders VALUES ($1)", [value]),
    async count(value: string): Promise<number> {
      const { pool } = await opened();
      return (await pool.query("SELECT FROM orders WHERE value = $1", [value])).rows.length;
    },
    fail: (db: pg.PoolClient) => db.query("SELECT 1 / 0"),
    rollback: (db: pg.PoolClient) => db.query("ROLLBACK"),
    failAtCommit: (db: pg.PoolClient) => db.query("INSERT INTO once VALUES (1), (1)"),
    async whileDown(work: () => Promise<void>): Promise<void> {
      const { server } = await opened();
      await server.kill();
      await work().finally(() => server.restart());
    },
    async withAnother(work: () => Promise<void>): Promise<void> {
      const pool = (await (await opened()).server.database()).pool();
      await postgresAdapter(pool);
      await leadingTo(pool, work);
    },
    async withStandby(work: () => Promise<void>): Promise<void> {
      const { server, database } = await opened();
      const standby = await server.standby();
      const copy = database.at(standby.port);
      await until(() => copy.query("TABLE lockd.identity"));
      await leadingTo(copy.pool(), work).finally(() => standby.stop());
    },
  };
  const deciderWith = (options: PostgresOptions): DeciderFixture<pg.PoolClient> => ({
    ...common,
    connect: async () => await postgresAdapter(await movablePool(), options),
  });
  const further: FurtherFixture<pg.PoolClient> = {
    ...common,
    connect: async () => await postgresResourceManager(await movablePool()),
  };
  return { opened, decider: deciderWith({}), deciderWith, further };
}

/** The cases that kill the server, start a second one, or wait for 35 s. */
export function isSlow({ title }: { readonly title: string }): boolean {
  return /^(X8 a standby|X14|X15 the database ends|X22)/.test(title);
}
