/** The database that `--postgres`, its variable or the config file names. */

import type { Pool, PoolClient } from "pg";
import { inDoubtWarning } from "../../../api/deciders.ts";
import type { Lockd } from "../../../api/lockd.ts";
import type { TxnResult } from "../../../api/transactions.ts";
import { UsageError } from "../../../api/usage-error.ts";
import { clientValue } from "../../../cli/connection/config-file.ts";
import { type ConnectInput, clientConfig, type Mode } from "../../../cli/connection/mode.ts";
import { noDatabase, postgresVariable } from "../../../cli/flags.ts";
import type { RunnerDatabase } from "../../../cli/run/runner-connections.ts";
import type { Forwarder } from "../client/outbox/forwarder.ts";
import type { Recovery } from "../client/recovery.ts";

export interface NamedDatabase {
  readonly url: string;
  /** The flag, variable or key that names it. */
  readonly source: string;
}

export async function namedDatabase(input: ConnectInput): Promise<NamedDatabase | undefined> {
  const { postgres } = input.flags as { readonly postgres?: string };
  const url = postgres ?? clientValue(await clientConfig(input), "postgres");
  if (url === undefined || url === noDatabase) return undefined;
  if (postgres === undefined) return { url, source: "client.postgres" };
  return { url, source: input.typed.has("postgres") ? "--postgres" : postgresVariable };
}

/** A pool for this many transactions at once. It keeps no idle connection. @throws UsageError */
export async function poolOf({ url, source }: NamedDatabase, transactions = 0): Promise<Pool> {
  const { parsePostgresUrl } = await import("../../../platform/postgres-url.ts");
  const { wrongOption } = await import("../../../platform/postgres-options.ts");
  const { openPool } = await import("../platform/pool.ts");
  const parsed = parsePostgresUrl(url, source);
  const wrong = wrongOption(parsed, ["dbname", "schema"]);
  if (wrong !== undefined) throw new UsageError(`the URL of ${source} is wrong: ${wrong}`);
  return await openPool(url, {
    // As for Prisma, this is where the application's tables are.
    schema: parsed.searchParams.get("schema") || undefined,
    max: transactions + recoveryConnections,
    // What one command sets in its session must not reach the next command, or recovery.
    maxUses: 1,
    // Otherwise a statement keeps running, and keeps its locks, after its connection is closed.
    // PostgreSQL 13 lacks this setting.
    onConnect: (db) => db.query("SET client_connection_check_interval = '1s'").catch(() => {}),
  });
}

/** The schema that each transaction sets again. A `search_path` in the user's own options wins. */
async function schemaOf({ url, source }: NamedDatabase): Promise<string | undefined> {
  const { parsePostgresUrl } = await import("../../../platform/postgres-url.ts");
  const { searchParams } = parsePostgresUrl(url, source);
  const options = searchParams.get("options") || process.env.PGOPTIONS || "";
  return /(-c\s*|--)search[_-]path=/i.test(options)
    ? undefined
    : searchParams.get("schema") || undefined;
}

/** Recovery settles, deletes rows and looks for left-over ones at the same time. */
const recoveryConnections = 3;

/** The texts of the library's log events. */
const warnings: Readonly<Record<string, string>> = {
  "client.database.recovery_failed": "what waits for the database cannot be settled now",
  "client.database.report_failed": "recovery will finish the transaction",
  "client.outbox.forwarding_failed": "the messages in lockd.outbox cannot be forwarded now",
  "client.database.fingerprint_differs": inDoubtWarning,
  "client.database.outcomes_differ": "the database has committed, but the store has rolled back",
};

export interface RecoveryUse {
  readonly lockd: Pick<Lockd, "transactions" | "queues" | "storeId">;
  /** Where `lockd` sends its calls. */
  readonly mode: Mode;
  /** The transactions that may run at once. */
  readonly transactions?: number;
  readonly say: (text: string) => void;
  readonly onSettled?: ((result: TxnResult) => void) | undefined;
}

/**
 * Opens the database, and calls `use` with its recovery and forwarder, which are not started yet.
 * @throws UsageError, database_unavailable, database_unusable
 */
export async function withRecovery<T>(
  database: NamedDatabase,
  { lockd, mode, transactions, say, onSettled }: RecoveryUse,
  use: (recovery: Recovery<PoolClient>, forwarder: Forwarder) => Promise<T>,
): Promise<T> {
  const { postgresAdapter } = await import("../client/postgres/adapter.ts");
  const { Recovery } = await import("../client/recovery.ts");
  const { SystemClock } = await import("../../../platform/clock.ts");
  const { outboxWarnings } = await import("../client/outbox/outbox-advice.ts");
  const warn = (event: string, { txn_id, error = "" }: Readonly<Record<string, unknown>> = {}) => {
    const text = warnings[event] ?? outboxWarnings[event] ?? event;
    const parts = [txn_id, text, String(error).replace(/^\w*Error: /, "")];
    say(parts.filter(Boolean).join(": "));
  };
  const deps = { clock: new SystemClock(), logger: { warn }, onSettled };
  const pool = await poolOf(database, transactions);
  const adapter = await postgresAdapter(pool, { schema: await schemaOf(database) });
  const place = mode.kind === "inline" ? { store: mode.storeUrl } : { endpoints: mode.endpoints };
  const pooler = await import("../client/postgres/pooler.ts");
  if (transactions && (await pooler.sharesPooler(pool, place))) say(pooler.sharedPoolerWarning);
  const recovery = new Recovery({ ...deps, transactions: lockd.transactions }, adapter);
  const { Forwarder } = await import("../client/outbox/forwarder.ts");
  const forwarder = new Forwarder({ ...deps, lockd, place }, adapter.outbox);
  const close = () => Promise.all([recovery.close(), forwarder.close()]);
  return await use(recovery, forwarder).finally(close);
}

/** The named database, as `lockd run` and `lockd work` take it. */
export async function runnerDatabase(input: ConnectInput): Promise<RunnerDatabase | undefined> {
  const database = await namedDatabase(input);
  if (database === undefined) return undefined;
  return {
    source: database.source,
    async open({ connection: { lockd, mode }, say }, transactions, use) {
      const { CommandDatabase } = await import("../../../runner/sql/command-database.ts");
      const onSettled = ({ txnId, state }: TxnResult) =>
        say(`settled transaction ${txnId}, which waited for the database: ${state}`);
      const options = { lockd, mode, transactions, say, onSettled };
      return await withRecovery(database, options, async (recovery, forwarder) => {
        await Promise.all([recovery.start(), forwarder.start()]);
        return await use(new CommandDatabase(recovery));
      });
    },
  };
}
