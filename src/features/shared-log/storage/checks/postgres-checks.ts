/** The checks of `verify store` for a table in PostgreSQL. */

import { type Check, runCheck, StoreUnfitError } from "../../../../storage/store-checks.ts";
import type { PostgresUrl } from "../../../../storage/store-url.ts";
import { literal, replicationOf, replicationSql } from "../../../sql/entry.ts";
import type { PostgresBlobs } from "../blobs/postgres-blobs.ts";
import { tableIn } from "../blobs/postgres-sql.ts";
import { objectChecks } from "./bucket-checks.ts";
import { checkNotifications } from "./notification-check.ts";
import type { LogCheckContext, LogCheckReport } from "./stored-log.ts";

const harm = "a lock can then be held twice";
const loss = `can lose acknowledged writes, and ${harm}`;

export async function postgresChecks(
  { schema }: PostgresUrl,
  run: LogCheckContext,
): Promise<LogCheckReport> {
  const blobs = run.requests.ports.blobs as PostgresBlobs;
  const table = tableIn(schema);
  const select = async (text: string) =>
    (await blobs.select(text, { verb: "check", signal: run.signal })).rows[0] ?? {};
  const durability: Check = async () => {
    const { unlogged, syncs, whole_pages, vacuums } = await select(`SELECT
      EXISTS (SELECT FROM pg_class
        WHERE oid = to_regclass(${literal(table)}) AND relpersistence = 'u') AS unlogged,
      current_setting('fsync') = 'on' AS syncs,
      current_setting('full_page_writes') = 'on' AS whole_pages,
      current_setting('autovacuum') = 'on' AS vacuums`);
    if (unlogged) {
      const fix = `ALTER TABLE ${table} SET LOGGED`;
      throw new StoreUnfitError("the table is unlogged, so a crash empties it", fix);
    }
    // Without fsync, the URL has declared that the service does not rely on its local pages.
    if (syncs && !whole_pages) {
      const warning = "with full_page_writes = off, a power cut can damage the table";
      return { warning, fix: "set it to on, unless the storage never tears a page" };
    }
    const warning = "with autovacuum = off, the table keeps all that lockd deletes";
    if (!vacuums) return { warning, fix: `set it to on, or run VACUUM ${table} hourly` };
    return syncs ? undefined : "fsync is off, which durable_without_fsync=true allows";
  };
  // Asked first, because the probes use up all the time while a synchronous standby is away.
  const standbys = select(replicationSql);
  standbys.catch(() => {});
  const replication: Check = async () => {
    const { text, fix } = replicationOf(await standbys, harm);
    return fix === undefined ? text : { warning: text, fix };
  };
  const more = Object.entries({ Durability: durability, Replication: replication });
  const checks = await objectChecks(run, ["Connect", "ListObjects"], more);
  const { channels } = run.requests.ports;
  // A server wakes its waiters itself.
  const isUsed = checks.every(({ ok }) => ok) && run.stored.info()?.owner?.alive !== true;
  if (channels !== undefined && isUsed && !run.signal.aborted) {
    checks.push(await runCheck("Notifications", () => checkNotifications(channels, run)));
  }
  return {
    hint: `a failover to an asynchronous replica, or a restore of the database, ${loss}`,
    checks,
  };
}
