/**
 * How long the connection of a program's transaction may be silent. By default, PostgreSQL keeps
 * the row locks of a machine that has vanished for over two hours.
 */

const silenceMsMin = 30_000;

/** The kernel's timers may fire this late. */
const slackMs = 5_000;

/** Outlasts each cut that a lease with this TTL outlasts. */
export function silenceMsOf(ttlMs: number): number {
  return Math.max(ttlMs + slackMs, silenceMsMin);
}

/**
 * The statements by which the server ends a transaction whose probes have failed for that long.
 * Linux refuses more than 127 probes, and on a Unix socket they have no effect. `tcp_user_timeout`
 * is left alone, because it would also end a transaction whose program is slow to read a result.
 */
export function keepAliveSql(silenceMs: number): string[] {
  const intervalSeconds = Math.min(Math.ceil(silenceMs / 100_000), 32_767);
  const count = Math.min(Math.ceil(silenceMs / 1000 / intervalSeconds), 127);
  return [
    "SET LOCAL tcp_keepalives_idle = 10",
    `SET LOCAL tcp_keepalives_interval = ${intervalSeconds}`,
    `SET LOCAL tcp_keepalives_count = ${count}`,
  ];
}

/**
 * Without this, a statement that runs or waits for a lock outlives its connection. PostgreSQL
 * refuses it before version 14, and on some systems other than Linux.
 */
export const connectionCheckSql = "SET LOCAL client_connection_check_interval = 1000";
