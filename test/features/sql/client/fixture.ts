import { sessionFixture } from "../../../client/leases/session-fixture.ts";
import { MemoryDatabase } from "../../../support/memory-database.ts";
import { MemoryPool, type MemoryPoolOptions } from "../../../support/memory-database-pool.ts";

/** A client and a database, both in memory and on one manual clock. */
export async function databaseFixture(options: MemoryPoolOptions = {}) {
  const warnings: string[] = [];
  const session = sessionFixture({ logger: { debug() {}, warn: (event) => warnings.push(event) } });
  const server = new MemoryDatabase({ clock: session.clock, name: "memory:shop" });
  const pool = new MemoryPool(server, options);
  const shop = await session.client.database(pool.adapter);
  const waiting = async (queue: string) =>
    (await session.client.queueStats(queue)).pendingCandidates;
  return { ...session, server, pool, shop, warnings, waiting };
}
