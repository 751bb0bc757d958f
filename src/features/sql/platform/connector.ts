/** Opens connections for a URL: finds the primary among its hosts, and chooses TLS or none. */
import { userInfo } from "node:os";
import path from "node:path";
import type { ConnectionOptions } from "node:tls";
import type { Client, ClientConfig } from "pg";
import { orUndefined } from "../../../api/or-undefined.ts";
import { reasonOf, UsageError } from "../../../api/usage-error.ts";
import { homeDirectory } from "../../../platform/files/home-directory.ts";
import { type Options, optionsOf } from "../../../platform/postgres-options.ts";
import { type Host, hostsOf, parsePostgresUrl } from "../../../platform/postgres-url.ts";
import { diagnose, innermost, isFailedHandshake, refusedLogin, sqlState } from "./failures.ts";
import { logIn, passwordInFile } from "./login.ts";
import { type SslMode, sslModeOf, tlsSource } from "./tls.ts";

type NewClient = (config: ClientConfig) => Client;

/**
 * How long a host of a list may be silent before the next one is tried. `connect_timeout` is too
 * long for that: a command gives its store only that time in all.
 */
const firstTryMs = 2_000;

/** How the driver and the server say that a certificate, such as one of Ed25519, has no binding. */
const cannotBind = /^(SASL channel binding|could not find digest)/;

export class Connector {
  readonly #options: Options;
  readonly #home: string;
  readonly #mode: SslMode;
  readonly #tls: (() => ConnectionOptions) | undefined;
  readonly #config: ClientConfig & { user: string; database: string };
  /** The host that served last comes first, so that no connection waits for a dead one again. */
  #hosts: readonly Host[];

  /** Checks the URL, the variables and the files, and connects nowhere. @throws UsageError */
  constructor(text: string, env: NodeJS.ProcessEnv, schema?: string) {
    const url = parsePostgresUrl(text, "the database");
    const options = optionsOf(url, env);
    this.#options = options;
    this.#home = homeDirectory(env) ?? "/";
    this.#mode = sslModeOf(options);
    this.#hosts = hostsOf(options.host ?? "localhost", options.port ?? "");
    // Without a host, psql would use a socket.
    if (options.requirepeer && (!options.host || this.#hosts.some(isSocket))) {
      throw new UsageError("lockd cannot enforce requirepeer (or PGREQUIREPEER) on a socket");
    }
    const usesTls = this.#mode !== "disable" && !this.#hosts.every(isSocket);
    this.#tls = usesTls ? tlsSource(this.#mode, options, this.#home) : undefined;
    const user = options.user ?? orUndefined(() => userInfo().username) ?? "";
    const database = url.searchParams.get("dbname") || decodeURIComponent(url.pathname.slice(1));
    this.#config = {
      user,
      database: database || env.PGDATABASE || user,
      options: [searchPathOption(schema), options.options].filter(Boolean).join(" "),
      application_name:
        options.application_name ?? (env.PGAPPNAME || options.fallback_application_name || "lockd"),
      keepAlive: Number(options.keepalives ?? 1) !== 0,
      keepAliveInitialDelayMillis: 1000 * Number(options.keepalives_idle ?? 10),
    };
  }

  async connect(newClient: NewClient): Promise<Client> {
    const hosts = this.#hosts;
    const timeoutMs = 1000 * Number(this.#options.connect_timeout ?? 10);
    const firstMs = hosts.length === 1 ? timeoutMs : Math.min(timeoutMs || firstTryMs, firstTryMs);
    const tries = hosts.map((host) => ({ host, limitMs: firstMs }));
    const failures = new Map<Host, unknown>();
    for (const { host, limitMs } of tries) {
      // On the pool, this limit would also end waits for a busy pool.
      const limited: NewClient = (config) =>
        newClient({ ...config, connectionTimeoutMillis: limitMs });
      try {
        const client = await this.#requirePrimary(await this.#connectTo(host, limited), limitMs);
        this.#hosts = [host, ...hosts.filter((other) => other !== host)];
        return client;
      } catch (error) {
        failures.set(host, error);
        const isSlow = /^(timeout expired|Query read timeout)/.test(reasonOf(error));
        if (isSlow && limitMs !== timeoutMs) tries.push({ host, limitMs: timeoutMs });
      }
    }
    const errors = [...failures.values()];
    // A host that is down or a standby may be the primary in a moment, whatever the others say.
    const mayPass = errors.some((error) => diagnose(error).kind === "unavailable");
    if (hosts.length === 1 || !mayPass) throw errors[0];
    const causes = [...failures].map(
      ([{ host, port }, error]) => `${host}:${port}: ${innermost(error).message}`,
    );
    throw Object.assign(new Error(`no primary (${causes.join("; ")})`), { code: "NO_PRIMARY" });
  }

  /** Each connection tries TLS anew: one refusal must not leave later ones in plain text. */
  async #connectTo(host: Host, newClient: NewClient): Promise<Client> {
    const options = this.#options;
    const attempt = async (ssl: ConnectionOptions | false, enableChannelBinding = false) => {
      const sslnegotiation = ssl && options.sslnegotiation === "direct" ? "direct" : "postgres";
      const how = { ssl, sslnegotiation, enableChannelBinding } as const;
      const password = () => this.#password(host);
      const client = newClient({ ...this.#config, ...host, ...how, password });
      await logIn(client, options);
      return client;
    };
    if (this.#tls === undefined || isSocket(host)) return await attempt(false);
    const tls = this.#tls();
    try {
      return await attempt(tls, options.channel_binding !== "disable").catch((error: unknown) => {
        if (!cannotBind.test(reasonOf(error))) throw error;
        if (options.channel_binding === undefined) return attempt(tls);
        throw refusedLogin("channel_binding needs a server certificate signed with RSA or ECDSA");
      });
    } catch (error) {
      const hasNoTls = reasonOf(error).includes("does not support SSL");
      // 28000 is the response of a `hostnossl` line. A CA that the user has named is not given up.
      const mayFallBack =
        hasNoTls ||
        sqlState(error) === "28000" ||
        (isFailedHandshake(error) && !options.sslrootcert);
      if (this.#mode !== "prefer" || !mayFallBack) throw error;
      return await attempt(false).catch((plainError: unknown) => {
        throw !hasNoTls && sqlState(plainError) === "28000" ? error : plainError;
      });
    }
  }

  /** Of several hosts only the primary is of use to lockd, whatever `target_session_attrs` says. */
  async #requirePrimary(client: Client, limitMs: number): Promise<Client> {
    const wanted = this.#options.target_session_attrs;
    if (this.#hosts.length === 1 && wanted !== "primary" && wanted !== "read-write") return client;
    const query = {
      text: "SELECT pg_is_in_recovery() AS standby, current_setting('transaction_read_only') AS ro",
      query_timeout: limitMs,
    };
    try {
      const { standby, ro } = (await client.query(query)).rows[0];
      if (!standby && (ro === "off" || wanted === "primary")) return client;
      throw new Error(`the server is ${standby ? "a standby" : "read-only"}`);
    } catch (error) {
      void client.end();
      throw error;
    }
  }

  #password(host: Host): string {
    const { user, database } = this.#config;
    const { password, passfile = path.join(this.#home, ".pgpass") } = this.#options;
    const wanted = [isSocket(host) ? "localhost" : host.host, `${host.port}`, database, user];
    const found = password ?? passwordInFile(passfile, wanted);
    if (found) return found;
    throw new Error(`the server wants a password for "${user}", and none was found`);
  }
}

function isSocket({ host }: Host): boolean {
  return host.startsWith("/");
}

/** Behind a pooler, a `SET` would reach the sessions of other programs instead of this one. */
function searchPathOption(schema = "public"): string | undefined {
  if (schema === "public") return undefined;
  return `-c search_path="${schema.replaceAll('"', '""').replace(/[\\\s]/g, "\\$&")}",public`;
}
