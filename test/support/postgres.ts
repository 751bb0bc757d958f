/**
 * Real PostgreSQL servers, run by `scripts/service.sh`. A server ends with the process that started
 * it. Where PostgreSQL is not installed its tests are skipped, and in CI they fail.
 */
import { randomUUID } from "node:crypto";
import pg from "pg";
import { type RunningService, type Skips, start } from "./services.ts";
import { until } from "./until.ts";

type Settings = Readonly<Record<string, string | number>>;
type Row = Record<string, unknown>;

/** Of the superuser `postgres` and of the ordinary role `app`. */
export const postgresPassword = "lockd-test-secret";

/** For programs that are no tests: a missing PostgreSQL is an error. */
const neverSkips: Skips = {
  skip(why: string): never {
    throw new Error(why);
  },
};

async function startService(name: "postgres" | "pgbouncer", context: Skips, env: object) {
  const started = await start(name, { POSTGRES_PRIMARY: "", POSTGRES_SETTINGS: "", ...env });
  if (!("missing" in started)) return started;
  return context.skip(started.missing);
}

function settingsText(settings: Settings): string {
  return Object.entries(settings)
    .map(([name, value]) => `${name}='${value}'`)
    .join(" ");
}

async function queryAt(url: string, text: string, values?: unknown[]): Promise<Row[]> {
  const client = new pg.Client({ connectionString: url, ssl: false });
  client.on("error", () => {});
  await client.connect();
  try {
    return [await client.query<Row>(text, values)].flat().at(-1)?.rows ?? [];
  } finally {
    await client.end();
  }
}

export class TestDatabase {
  readonly name: string;
  /** With the password, for the role `app`, which owns the database and is no superuser. */
  readonly url: string;
  /** For the superuser. */
  readonly adminUrl: string;
  /** For a command: `url` without the password, which is in `env`. */
  readonly bareUrl: string;
  readonly env = { PGPASSWORD: postgresPassword };

  constructor(port: number, name: string, adminPort = port) {
    const place = `127.0.0.1:${port}/${encodeURIComponent(name)}`;
    this.name = name;
    this.url = `postgres://app:${postgresPassword}@${place}`;
    this.adminUrl = `postgres://postgres:${postgresPassword}@127.0.0.1:${adminPort}/${encodeURIComponent(name)}`;
    this.bareUrl = `postgres://app@${place}`;
  }

  /** A new pool. It survives a crash of the server, and does not keep the process alive. */
  pool(config: pg.PoolConfig = {}): pg.Pool {
    const defaults = { connectionString: this.url, allowExitOnIdle: true, idleTimeoutMillis: 1000 };
    return new pg.Pool({ ...defaults, ...config }).on("error", () => {});
  }

  /** The rows of the last statement, run as `app` on a connection of its own. */
  query(text: string, values?: unknown[]): Promise<Row[]> {
    return queryAt(this.url, text, values);
  }

  /** Like `query`, as the superuser. */
  admin(text: string, values?: unknown[]): Promise<Row[]> {
    return queryAt(this.adminUrl, text, values);
  }

  /** The same database through a standby, a pooler or a proxy. */
  at(port: number | string): TestDatabase {
    return new TestDatabase(Number(port), this.name);
  }
}

export class PostgresServer {
  readonly port: number;
  readonly #service: RunningService;

  constructor(service: RunningService) {
    this.#service = service;
    this.port = Number(new URL(service.endpoint).port);
  }

  /** A server of its own, which costs about a second of CPU. No value may contain a space. */
  static async start(context = neverSkips, settings: Settings = {}): Promise<PostgresServer> {
    const env = { POSTGRES_SETTINGS: settingsText(settings) };
    return new PostgresServer(await startService("postgres", context, env));
  }

  /** A new, empty database. `settings` become the defaults of its sessions. */
  async database(settings: Settings = {}, name = `shop_${randomUUID().slice(0, 8)}`) {
    const quoted = pg.escapeIdentifier(name);
    const main = new TestDatabase(this.port, "postgres");
    await main.admin(`CREATE DATABASE ${quoted} OWNER app`);
    for (const [setting, value] of Object.entries(settings)) {
      await main.admin(`ALTER DATABASE ${quoted} SET ${setting} = '${value}'`);
    }
    return new TestDatabase(this.port, name);
  }

  /** `kill -9` for all of its processes. */
  kill(): Promise<void> {
    return this.#service.send("kill");
  }

  /** Starts it again after `kill`, with the same data and port, and waits until it is ready. */
  restart(): Promise<void> {
    return this.#service.send("start");
  }

  /** A read-only standby that follows this server. `SELECT pg_promote()` promotes it. */
  standby(): Promise<PostgresServer> {
    return this.#beside("postgres", neverSkips);
  }

  /** A PgBouncer in transaction mode before this server, for the role `app`. */
  pooler(context = neverSkips, { ignores = "" } = {}): Promise<PostgresServer> {
    return this.#beside("pgbouncer", context, { POOLER_IGNORES: ignores });
  }

  stop(): Promise<void> {
    return this.#service.stop();
  }

  async #beside(
    name: "postgres" | "pgbouncer",
    context: Skips,
    more = {},
  ): Promise<PostgresServer> {
    const env = { POSTGRES_PRIMARY: String(this.port), ...more };
    return new PostgresServer(await startService(name, context, env));
  }
}

let shared: Promise<PostgresServer> | undefined;

/**
 * The one server of this test file. Its settings are stock, but it allows prepared transactions.
 */
export async function sharedPostgres(context = neverSkips): Promise<PostgresServer> {
  // A pooler keeps its connections to the databases of earlier tests.
  const forPooler: Settings = process.env.POSTGRES_POOLED ? { max_connections: 1000 } : {};
  const settings = { max_prepared_transactions: 32, ...forPooler };
  shared ??= PostgresServer.start(context, settings).catch((error) => {
    // Each test must be skipped through its own context.
    shared = undefined;
    throw error;
  });
  return shared;
}

let sharedPooler: Promise<PostgresServer> | undefined;

/** A new, empty database on the shared server; behind PgBouncer if POSTGRES_POOLED is set. */
export async function freshDatabase(context = neverSkips, settings: Settings = {}) {
  const server = await sharedPostgres(context);
  const database = await server.database(settings);
  if (!process.env.POSTGRES_POOLED) return database;
  sharedPooler ??= server.pooler(context);
  return new TestDatabase((await sharedPooler).port, database.name, server.port);
}

/** Changes the whole server, which must be the test's own. */
export async function setStandbyNames(database: TestDatabase, names: string): Promise<void> {
  await database.admin(`ALTER SYSTEM SET synchronous_standby_names = '${names}'`);
  await database.admin("SELECT pg_reload_conf()");
  const show = async () => (await database.admin("SHOW synchronous_standby_names"))[0];
  await until(async () => (await show())?.synchronous_standby_names === names);
}
