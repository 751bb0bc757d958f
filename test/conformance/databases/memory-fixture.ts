import type { DeciderFixture, FurtherFixture } from "../../../src/conformance/conformance.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { type DatabaseClock, MemoryDatabase } from "../../support/memory-database.ts";
import { type Duty, type MemoryHandle, MemoryPool } from "../../support/memory-database-pool.ts";

const lockTimeoutMs = 5;

/** A new database whose commits are asynchronous by default, as both kinds of fixture. */
export function memoryFixtures(name: string, without: readonly Duty[] = []) {
  const manual = new ManualClock();
  // Only the lock timeout passes by itself.
  const clock: DatabaseClock = {
    schedule(delayMs, run) {
      if (delayMs > lockTimeoutMs) return manual.schedule(delayMs, run);
      const timer = setTimeout(run, delayMs);
      return { cancel: () => clearTimeout(timer) };
    },
  };
  const database = new MemoryDatabase({ clock, name, isSynchronous: false });
  const pool = new MemoryPool(database, { without, lockTimeoutMs });
  const leadingTo = (other: MemoryDatabase) => async (work: () => Promise<void>) => {
    pool.database = other;
    await work().finally(() => {
      pool.database = database;
    });
  };
  const common = {
    insert: (db: MemoryHandle, value: string) => db.insert("orders", value),
    count: async (value: string) => database.table("orders").filter((row) => row === value).length,
    fail: (db: MemoryHandle) => db.fail(),
    rollback: (db: MemoryHandle) => db.rollback(),
    failAtCommit: (db: MemoryHandle) => db.violateDeferredConstraint(),
    async whileDown(work: () => Promise<void>) {
      database.crash();
      await work().finally(() => database.restart());
    },
    withAnother: leadingTo(new MemoryDatabase({ clock, name: "staging" })),
    withStandby: leadingTo(database.standby()),
  };
  const decider: DeciderFixture<MemoryHandle> = {
    ...common,
    connect: async () => pool.adapter,
    wait: (ms) => manual.advance(ms),
  };
  const further: FurtherFixture<MemoryHandle> = {
    ...common,
    connect: async () => pool.resourceManager,
  };
  return { database, decider, further };
}
