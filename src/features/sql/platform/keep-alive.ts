/**
 * How long the connection of a program's transaction may be silent. By default, PostgreSQL keeps
 * the row locks of a machine that has vanished for over two hours.
 */

const silenceMsMin = 30_000;

/** TCP doubles its pause before each retransmission, up to this one. */
const retransmissionMsMax = 120_000;

/** The kernel's timers may fire this late. */
const slackMs = 5_000;

/**
 * Outlasts each cut that a lease with this TTL outlasts. After the cut, the server may still pause
 * for as long again before it retransmits a response. The result fits into `tcp_user_timeout`.
 */
export function silenceMsOf(ttlMs: number): number {
  const neededMs = Math.ceil(ttlMs + Math.min(ttlMs, retransmissionMsMax) + slackMs);
  return Math.min(Math.max(neededMs, silenceMsMin), 2 ** 31 - 1);
}

/**
 * The statements by which the server ends a transaction after that silence. On Linux the timeout
 * decides, also while a response is unacknowledged and no probes are sent. Elsewhere the count of
 * probes does, which Linux refuses above 127. On a Unix socket they have no effect.
 */
export function keepAliveSql(ttlMs: number): string[] {
  const silenceMs = silenceMsOf(ttlMs);
  const intervalSeconds = Math.min(Math.ceil(silenceMs / 100_000), 60);
  const count = Math.min(Math.ceil(silenceMs / 1000 / intervalSeconds), 127);
  return [
    "SET LOCAL tcp_keepalives_idle = 10",
    `SET LOCAL tcp_keepalives_interval = ${intervalSeconds}`,
    `SET LOCAL tcp_keepalives_count = ${count}`,
    `SET LOCAL tcp_user_timeout = ${silenceMs}`,
  ];
}

/**
 * Without this, a statement that runs or waits for a lock outlives its connection. PostgreSQL
 * refuses it before version 14, and on some systems other than Linux.
 */
export const connectionCheckSql = "SET LOCAL client_connection_check_interval = 1000";
