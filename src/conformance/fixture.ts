/** What the conformance suite needs from an adapter's author, and what it returns. */
import type { DatabaseAdapter, ResourceManager, Transport } from "../index.ts";
import type { ClientClock } from "../platform/client-ports.ts";

/**
 * A database for tests, with a table of text values that has no unique key. The cases share it, so
 * run them one at a time. A case that needs a missing member is reported as not run.
 */
export interface DatabaseFixture<Handle, Port> {
  /** Makes a new adapter, as a program does when it starts. All of them may share one pool. */
  connect(): Promise<Port>;
  /** Inserts a value into the table, in this transaction. */
  insert(db: Handle, value: string): Promise<unknown>;
  /** The number of committed rows with this value. */
  count(value: string): Promise<number>;
  /** Runs a statement that fails, so that the database aborts the transaction. */
  fail?(db: Handle): Promise<unknown>;
  /** Sends `ROLLBACK`, as a careless program might. */
  rollback?(db: Handle): Promise<unknown>;
  /** Runs statements that succeed but make the commit fail, as by a deferred constraint. */
  failAtCommit?(db: Handle): Promise<unknown>;
  /** Kills the database without a shutdown, awaits `work`, and starts the database again. */
  whileDown?(work: () => Promise<void>): Promise<void>;
  /** Awaits `work` while all adapters' connections lead to another database that lockd has used. */
  withAnother?(work: () => Promise<void>): Promise<void>;
  /** Awaits `work` while all adapters' connections lead to a read-only standby. */
  withStandby?(work: () => Promise<void>): Promise<void>;
}

/** The fixture of a deciding database. */
export interface DeciderFixture<Handle> extends DatabaseFixture<Handle, DatabaseAdapter<Handle>> {
  /** Lets this much time pass for the database. Default: a real wait, of 35 s in one case. */
  wait?(ms: number): Promise<unknown>;
  /** Opens an empty store whose engine runs on `clock`. Default: one in memory, in this process. */
  openStore?(clock: ClientClock): Promise<StoreFixture>;
}

/** The fixture of a further database. */
export type FurtherFixture<Handle> = DatabaseFixture<Handle, ResourceManager<Handle>>;

/** A store of lockd for one case. */
export interface StoreFixture {
  /** `restart` may replace it. */
  readonly transport: Transport;
  /** Kills the store's server, and resolves when it or its standby serves again. */
  restart(): Promise<void>;
  close(): Promise<void>;
}

/** One test, for any test runner. */
export interface ConformanceCase {
  /** `X1` to `X22`. Several cases may have the same. */
  readonly id: string;
  /** The id, and what the case shows. */
  readonly title: string;
  /** Why the fixture cannot run the case; false if it can. */
  readonly skip: string | false;
  /** Rejects if the case fails, or if it cannot be run. */
  readonly run: () => Promise<void>;
}
