/** Who waits for whom in PostgreSQL. A session shows its transaction in `application_name`. */
import { literal } from "../../platform/statements.ts";
import type { LockWaits } from "../ports.ts";
import type { Connections } from "./connections.ts";
import type { Identity } from "./schema.ts";

const tag = " lockd:";

/** With the tag and an id, this fills the 63 characters that PostgreSQL keeps of the name. */
const ownLengthMax = 36;

/**
 * The statements that name a transaction. A query, such as for an advisory lock, would keep the
 * program from setting the isolation level.
 */
export function naming({ application }: Identity, txnId: string | undefined): string[] {
  if (txnId === undefined) return [];
  const name = application.slice(0, ownLengthMax) + tag + txnId;
  return [`SET LOCAL application_name = ${literal(name)}`];
}

export function lockWaitsOf(connections: Connections, identity: Identity): LockWaits {
  const pattern = literal(`${tag}([0-9a-v]{20})$`);
  const txnIdOf = (session: string): string =>
    `substring(${session}.application_name FROM ${pattern})`;
  const nameOf = (session: string): string =>
    `coalesce(${txnIdOf(session)}, '#' || ${session}.pid || ${literal(identity.name)})`;
  const waiting = `w.datname = current_database()
    AND w.pid IN (SELECT pid FROM pg_locks WHERE NOT granted)`;
  return {
    async list() {
      const [rows = []] = await connections.alone([
        `SELECT ${nameOf("w")} AS waiter, ${nameOf("h")} AS holder
          FROM (SELECT w.pid, w.application_name, unnest(pg_blocking_pids(w.pid)) AS blocker
            FROM pg_stat_activity w WHERE ${waiting}) w
          JOIN pg_stat_activity h ON h.pid = w.blocker`,
      ]);
      return rows.map(({ waiter, holder }) => ({ waiter: `${waiter}`, holder: `${holder}` }));
    },
    async cancel(txnId) {
      await connections.alone([
        `SELECT pg_cancel_backend(w.pid)::text AS cancelled FROM pg_stat_activity w
          WHERE ${waiting} AND ${txnIdOf("w")} = ${literal(txnId)}`,
      ]);
    },
  };
}
