/**
 * Finds the set-ups in which a pooler can stall commits. lockd keeps a connection free in the
 * program's pool, but cannot do so in a pooler, nor learn how many connections that has.
 */
import type { StorePlace } from "../../../../client/calls/client-options.ts";
import { connectionsOf, PoolConnections, responseMsMax } from "./connections.ts";
import { isPool, type PostgresPool, type PostgresSource } from "./driver.ts";
import type { Row } from "./packed-rows.ts";

export const sharedPoolerWarning =
  "the store and the transactions seem to share one pool of a pooler such as PgBouncer; commits " +
  "stall when open transactions take all of its connections; give the store a direct connection " +
  "or a role of its own";

export const servedPoolerWarning =
  "the store seems to be behind a pooler such as PgBouncer; that is safe unless programs commit " +
  "rows with lockd through the same pool, where they can stall; then give the store a direct " +
  "connection or a role of its own";

export const furtherPoolerWarning =
  "a further database seems to be behind a pooler such as PgBouncer; commits and recovery stall " +
  "when transactions that wait for a prepared row take all of its connections; connect directly, " +
  "or give the pooler as many connections as the pools of all programs have together";

/** A pooler has one pool for each server, database and role. */
const session = `SELECT pg_backend_pid()::text AS pid, concat_ws(' ', current_database(),
  session_user, extract(epoch FROM pg_postmaster_start_time())) AS pool`;

/** The name of the pooler's pool, or undefined for a direct connection. */
async function poolBehind(source: PostgresSource): Promise<Row[string]> {
  // Another driver does not show whether it is direct.
  if (!isPool(source))
    return (await connectionsOf(source, responseMsMax).alone([session]))[0]?.[0]?.pool;
  return await new PoolConnections(source, responseMsMax).borrow(async (connection) => {
    const { pid, pool } = (await connection.run([session]))[0]?.[0] ?? {};
    // At the login a pooler announces a process id of its own making.
    const { processID = pid } = connection.db as { processID?: number };
    return `${processID}` === pid ? undefined : pool;
  });
}

/** Never rejects. */
export async function isBehindPooler(pool: PostgresPool): Promise<boolean> {
  return (await poolBehind(pool).catch(() => undefined)) !== undefined;
}

/** The pooler's pool that a store uses, if any. Never rejects: a store reports its own failures. */
export async function poolOfStore(place: StorePlace | undefined): Promise<Row[string]> {
  if (place === undefined || !("store" in place)) return undefined;
  try {
    const store = (await import("../../../../storage/store-url.ts")).parseStoreUrl(place.store);
    if (store.kind !== "postgres") return undefined;
    const { openPool } = await import("../../platform/pool.ts");
    const pool = await openPool(store.connection, { max: 1, env: place.env });
    return await poolBehind(pool).finally(() => pool.end());
  } catch {
    return undefined;
  }
}

/** True if the store is behind the same pool of a pooler. Never rejects. */
export async function sharesPooler(source: PostgresSource, place?: StorePlace): Promise<boolean> {
  const ofStore = await poolOfStore(place);
  return ofStore !== undefined && ofStore === (await poolBehind(source).catch(() => undefined));
}
