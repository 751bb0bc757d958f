/** What a server's replication guarantees for the commits of lockd's transactions. */
import { plural } from "../../../platform/text.ts";

/**
 * Needs no right. Every role sees the rows of `pg_stat_replication`, but `sync_state` is null for
 * most. A standby that is away shows only by its slot. All columns are text, for any driver.
 */
export const replicationSql = `SELECT current_setting('synchronous_standby_names') AS names,
  current_setting('synchronous_commit') AS level, count(*)::text AS connected,
  (count(*) > count(sync_state))::text AS hidden,
  (count(*) FILTER (WHERE sync_state IN ('sync', 'quorum')))::text AS counted,
  string_agg(application_name, ', ') FILTER (WHERE sync_state = 'sync') AS synchronous,
  (SELECT count(*) FROM pg_replication_slots WHERE slot_type = 'physical')::text AS slots
  FROM pg_stat_replication WHERE pid NOT IN
    (SELECT active_pid FROM pg_replication_slots WHERE slot_type = 'logical' AND active)`;

type ReplicationRow = Readonly<Record<string, string | null | undefined>>;

/** It is a warning if it has a fix. */
export interface Replication {
  readonly text: string;
  readonly fix?: string;
}

/** @param harm what follows from lost commits, as a clause */
export function replicationOf(row: ReplicationRow, harm: string): Replication {
  const loss = `a failover can lose acknowledged writes, and ${harm}`;
  if (row.names && row.level === "local") {
    return {
      text: `with synchronous_commit = local, commits wait for no standby; ${loss}`,
      fix: "set synchronous_commit = on for this role and database, or promote no replica",
    };
  }
  if (row.names) return synchronousReplication(row);
  if (row.connected === "0" && row.slots === "0") {
    const unseen = "lockd cannot see replication by the storage, or from a WAL archive";
    return { text: `no replica is connected, so commits are as safe as this disk; ${unseen}` };
  }
  return {
    text: `the server replicates asynchronously; ${loss}`,
    fix: "set synchronous_standby_names and synchronous_commit = on, or promote no replica",
  };
}

function synchronousReplication(row: ReplicationRow): Replication {
  const [, method = "", count = "1"] = /^\s*(any|first)?\s*(\d+)\s*\(/i.exec(`${row.names}`) ?? [];
  const standbys = plural(Number(count), "synchronous standby");
  const available = Number(row.hidden === "true" ? row.connected : row.counted);
  if (available < Number(count)) {
    return {
      text: `commits wait for ${standbys}, but ${available} can respond, so writes hang`,
      fix: "start the standbys, or correct synchronous_standby_names",
    };
  }
  // lockd raises `off` to `on`.
  const level = row.level === "off" ? "on" : row.level;
  const reach =
    level === "remote_write"
      ? "receive them, not to sync them (remote_write), so a power cut on both sides can lose some"
      : `have them on disk (${level})`;
  const which =
    method.toLowerCase() === "any"
      ? "of this quorum, promote only the standby that has received the most WAL"
      : `promote only ${row.synchronous ?? "a standby whose sync_state is sync"}`;
  const unseen = row.hidden === "true" ? " (only a role in pg_monitor can check the standbys)" : "";
  return { text: `commits wait for ${standbys} to ${reach}; ${which}${unseen}` };
}
