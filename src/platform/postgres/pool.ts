/**
 * A `pg` pool for a URL, with the defaults and variables of `psql`. The URL is not handed to `pg`,
 * which reads `sslmode` differently and warns when it uses a password file.
 */
import { readFileSync, statSync } from "node:fs";
import { userInfo } from "node:os";
import path from "node:path";
import type { ClientConfig, Pool, PoolClient, PoolConfig } from "pg";
import { orUndefined } from "../../api/or-undefined.ts";
import { UsageError, unreadableFile } from "../../api/usage-error.ts";
import { homeDirectory } from "../home-directory.ts";
import { parseWhole } from "../values.ts";
import { parsePostgresUrl } from "./url.ts";

export interface PoolOptions extends PoolConfig {
  /** Where `PGPASSWORD` and the like are looked up. Default: the process's environment. */
  readonly env?: NodeJS.ProcessEnv | undefined;
}

/** A parameter of the URL, or else its variable: `sslmode` and `PGSSLMODE`. */
type Setting = (name: string, inUrl?: string) => string | undefined;

const sslModes = ["disable", "allow", "prefer", "require", "verify-ca", "verify-full"];

/** Loads `pg`. The pool connects when it is first used. @throws UsageError */
export async function openPool(text: string, options: PoolOptions = {}): Promise<Pool> {
  const { env = process.env, ...overrides } = options;
  const url = parsePostgresUrl(text, "the database");
  const setting: Setting = (name, inUrl = "") =>
    url.searchParams.get(name) ||
    decodeURIComponent(inUrl) ||
    env[`PG${name.toUpperCase()}`] ||
    undefined;
  const login = loginOf(url, setting, env);
  const mode = login.host.startsWith("/") ? "disable" : (setting("sslmode") ?? "prefer");
  const timeoutMs = 1000 * parseWhole(setting("connect_timeout") ?? "10", "connect_timeout", 0);
  const pg = await import("./pg-sdk.ts");
  // The limit is set on the client, because on the pool it would also end waits for a busy pool.
  class Client extends pg.Client {
    constructor(config?: ClientConfig) {
      super({ connectionTimeoutMillis: timeoutMs, ...config, password: login.password });
      // The statement that is running gets the error too. Without a listener it ends the process.
      this.on("error", () => {});
      // After a failed login `pg` leaves the socket open.
      this.connection.once("error", () => this.connection.stream.destroy());
    }
  }
  const pool = new pg.Pool({
    ...login,
    Client,
    ssl: tlsOptions(mode, setting),
    enableChannelBinding: bindsChannel(setting("channel_binding") ?? env.PGCHANNELBINDING),
    options: setting("options"),
    application_name: setting("application_name") ?? (env.PGAPPNAME || "lockd"),
    keepAlive: true,
    keepAliveInitialDelayMillis: 10_000,
    allowExitOnIdle: true,
    ...overrides,
  });
  if (mode === "prefer" || mode === "allow") fallBackToPlain(pool);
  return pool.on("error", () => {});
}

function loginOf(url: URL, setting: Setting, env: NodeJS.ProcessEnv) {
  const host = setting("host", url.hostname.replace(/^\[|\]$/g, "")) ?? "localhost";
  const port = parseWhole(setting("port", url.port) ?? "5432", "PostgreSQL's port", 1);
  const user = setting("user", url.username) ?? orUndefined(() => userInfo().username) ?? "";
  const database = url.searchParams.get("dbname") ?? setting("database", url.pathname.slice(1));
  const place = { host, port, user, database: database ?? user };
  const password = (): string => {
    const file = setting("passfile") ?? path.join(homeDirectory(env) ?? "/", ".pgpass");
    const wanted = [host.startsWith("/") ? "localhost" : host, `${port}`, place.database, user];
    const found = setting("password", url.password) ?? passwordInFile(file, wanted);
    if (found) return found;
    throw new Error(`the server wants a password for "${user}", and none was found`);
  };
  return { ...place, password };
}

/** Lines are `host:port:database:user:password`. As in `psql`, a file open to others is ignored. */
function passwordInFile(file: string, wanted: readonly string[]): string | undefined {
  const read = (): string => (statSync(file).mode & 0o077 ? "" : readFileSync(file, "utf8"));
  for (const line of (orUndefined(read) ?? "").split(/\r?\n/)) {
    const fields = [...`${line}:`.matchAll(/((?:\\.|[^:\\])*):/g)].map(([, field = ""]) => field);
    const plain = fields.map((field) => field.replace(/\\(.)/g, "$1"));
    if (wanted.every((one, at) => fields[at] === "*" || plain[at] === one)) return plain[4];
  }
  return undefined;
}

function tlsOptions(mode: string, setting: Setting): ClientConfig["ssl"] {
  if (!sslModes.includes(mode)) {
    throw new UsageError(`sslmode must be one of ${sslModes.join(", ")}`);
  }
  if (mode === "disable") return false;
  const [ca, cert, key] = ["sslrootcert", "sslcert", "sslkey"].map((name) => {
    const file = setting(name);
    try {
      return file === undefined || file === "system" ? undefined : readFileSync(file);
    } catch (error) {
      throw unreadableFile(`${name} ${file}`, error);
    }
  });
  const passphrase = setting("sslpassword");
  // A public CA vouches for anybody's host, so without a CA of one's own the name must match.
  const checksName = mode === "verify-full" || ca === undefined;
  return {
    ca,
    cert,
    key,
    passphrase,
    rejectUnauthorized: mode.startsWith("verify") || setting("sslrootcert") !== undefined,
    ...(checksName ? {} : { checkServerIdentity: () => undefined }),
  };
}

/** `pg` binds the channel if the server offers it, but cannot refuse a server that does not. */
function bindsChannel(mode: string | undefined): boolean {
  if (!mode || mode === "disable" || mode === "prefer") return mode === "prefer";
  throw new UsageError(
    "channel_binding (or PGCHANNELBINDING) must be prefer or disable, because lockd cannot " +
      "enforce require; remove it, and set sslmode=verify-full to check the server's identity",
  );
}

/** `sslmode=prefer`, which `pg` lacks: TLS, unless the server says that it has none. */
function fallBackToPlain(pool: Pool): void {
  const connect = pool.connect.bind(pool);
  const again = (error: Error): Promise<PoolClient> => {
    if (!error.message.includes("does not support SSL")) throw error;
    pool.options.ssl = false;
    return connect();
  };
  // `pool.query` passes a callback.
  pool.connect = ((done?: (error?: Error, client?: PoolClient) => void) => {
    const connecting = connect().catch(again);
    if (done) connecting.then((client) => done(undefined, client), done);
    return connecting;
  }) as Pool["connect"];
}
