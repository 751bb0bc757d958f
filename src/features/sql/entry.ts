/**
 * What a shared log in a table uses of PostgreSQL: connections and pieces of SQL. What connects is
 * loaded when it is called.
 */
import type { Pool } from "pg";
import type { PoolOptions } from "./platform/pool.ts";

export { diagnose, sqlState } from "./platform/failures.ts";
export { replicationOf, replicationSql } from "./platform/replication.ts";
export { byIndex, duplicateStates, literal, synchronous } from "./platform/statements.ts";

/** Checks a URL, and the variables and files that go with it, offline. @throws UsageError */
export async function checkConnection(url: string, env: NodeJS.ProcessEnv): Promise<void> {
  new (await import("./platform/connector.ts")).Connector(url, env);
}

/** A pool that connects when it is first used. @throws UsageError */
export async function openPool(url: string, options: PoolOptions): Promise<Pool> {
  return (await import("./platform/pool.ts")).openPool(url, options);
}
