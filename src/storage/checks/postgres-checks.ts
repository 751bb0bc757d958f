/** The checks of `verify store` for a table in PostgreSQL. */

import { literal } from "../../platform/postgres/statements.ts";
import type { PostgresBlobs } from "../blobs/postgres-blobs.ts";
import { tableIn } from "../blobs/postgres-sql.ts";
import type { LogCheckContext, LogCheckReport } from "../log/stored-log.ts";
import type { PostgresUrl } from "../store-url.ts";
import { objectChecks } from "./bucket-checks.ts";
import { type Check, StoreUnfitError } from "./report.ts";

const loss = "can lose acknowledged writes, and a lock can then be held twice";

export async function postgresChecks(
  { schema }: PostgresUrl,
  run: LogCheckContext,
): Promise<LogCheckReport> {
  const blobs = run.requests.ports.blobs as PostgresBlobs;
  const table = tableIn(schema);
  const select = async (columns: string) =>
    (await blobs.select(`SELECT ${columns}`, { verb: "read", signal: run.signal })).rows[0] ?? {};
  const durability: Check = async () => {
    const { unlogged, whole_pages, vacuums } = await select(`
      EXISTS (SELECT FROM pg_class
        WHERE oid = to_regclass(${literal(table)}) AND relpersistence = 'u') AS unlogged,
      current_setting('full_page_writes') = 'on' AS whole_pages,
      current_setting('autovacuum') = 'on' AS vacuums`);
    if (unlogged) {
      const fix = `ALTER TABLE ${table} SET LOGGED`;
      throw new StoreUnfitError("the table is unlogged, so a crash empties it", fix);
    }
    if (!whole_pages) {
      const warning = "with full_page_writes = off, a power cut can damage the table";
      return { warning, fix: "set it to on, unless the storage never tears a page" };
    }
    const warning = "with autovacuum = off, the table keeps all that lockd deletes";
    return vacuums ? undefined : { warning, fix: `set it to on, or run VACUUM ${table} hourly` };
  };
  const replication: Check = async () => {
    // Every role sees the rows of these views, though not their details.
    const { replicas, waits } = await select(`
      (SELECT count(*)::int FROM pg_stat_replication WHERE pid NOT IN (SELECT active_pid
        FROM pg_replication_slots WHERE slot_type = 'logical' AND active)) AS replicas,
      current_setting('synchronous_standby_names') <> ''
        AND current_setting('synchronous_commit') <> 'local' AS waits`);
    if (waits) return "commits wait for a synchronous standby; promote no other";
    if (replicas === 0) return "no replica is connected";
    return {
      warning: `the server replicates asynchronously; a failover to a replica ${loss}`,
      fix: "set synchronous_standby_names and synchronous_commit = on, or promote no replica",
    };
  };
  const more = Object.entries({ Durability: durability, Replication: replication });
  return {
    hint: `a failover to an asynchronous replica, or a restore of the database, ${loss}`,
    checks: await objectChecks(run, ["Connect", "ListObjects"], more),
  };
}
