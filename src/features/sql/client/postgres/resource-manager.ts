/** PostgreSQL as a further database, by `PREPARE TRANSACTION`. */
import { createHash } from "node:crypto";
import { failure, LockdConfigError } from "../../../../api/errors.ts";
import { databaseFailure, sqlState } from "../../platform/failures.ts";
import { literal, synchronous } from "../../platform/statements.ts";
import type { ResourceManager, ResourceTransaction } from "../ports.ts";
import { PoolConnections, type PooledConnection, responseMsMax } from "./connections.ts";
import { type ClientOf, isPool, type PostgresPool } from "./driver.ts";
import { lockWaitsOf, naming } from "./lock-waits.ts";
import type { Row } from "./packed-rows.ts";
import {
  constraintsTimeFactor,
  type Identity,
  isConflict,
  isTransient,
  openSchema,
} from "./schema.ts";

/** The id of a prepared transaction in `pg_prepared_xacts`. */
function globalId(decider: string, txnId: string): string {
  return `lockd ${decider} ${txnId}`;
}

/**
 * The two keys of a shared advisory lock by which a prepared transaction shows its decider's
 * fingerprint. PostgreSQL keeps the lock with it, also through a crash or a failover. The id cannot
 * hold the fingerprint, because its form is stored, and parsed by every program.
 */
function lockKeys(gid: string, fingerprint: string): number[] {
  return [gid, fingerprint].map(
    (text) => createHash("sha256").update(text).digest().readUInt32BE() >>> 1,
  );
}

/** Another session that is finishing the same transaction gets 5 s for it. */
const busyPause = "SELECT pg_sleep(0.05)";
const busyPausesMax = 100;

/**
 * Creates the schema `lockd` if it is missing. It takes only a pool: `COMMIT PREPARED` runs outside
 * any transaction, where the two functions of another driver cannot send it.
 */
export async function postgresResourceManager<Pool extends PostgresPool>(
  pool: Pool,
  { timeoutMs = responseMsMax } = {},
): Promise<ResourceManager<ClientOf<Pool>>> {
  if (!isPool(pool)) {
    const call = "shop.with(new pg.Pool({ connectionString }))";
    throw new LockdConfigError("invalid_option", `a further database needs a pool of pg: ${call}`);
  }
  if (pool.options?.max === 1) {
    const message = "the pool of a further database needs a max of 2 or more: one is for commits";
    throw new LockdConfigError("invalid_option", message);
  }
  const connections = new PoolConnections(pool, timeoutMs);
  const identity = await openSchema(connections, true).catch((error) => {
    throw databaseFailure(error);
  });
  const finisher = (verb: string) => (decider: string, txnId: string, fingerprint?: string) => {
    const statement = `${verb} PREPARED ${literal(globalId(decider, txnId))}`;
    return connections
      .borrow((one) => finish(one, statement, identity, fingerprint))
      .catch(identity.fail);
  };
  const select = async (statement: string): Promise<Row[]> => {
    const [found, rows = []] = await connections
      .alone([identity.select(), statement])
      .catch(identity.fail);
    identity.verify(found);
    return rows;
  };
  return {
    name: identity.name,
    isTransient,
    isConflict,
    lockWaits: lockWaitsOf(connections, identity),
    commit: finisher("COMMIT"),
    rollback: finisher("ROLLBACK"),
    async begin(txnId, ttlMs) {
      const connection = await connections
        .begin(naming(identity, txnId), identity.keepAlive(ttlMs))
        .catch(identity.fail);
      return transactionOn(connection, identity, timeoutMs) as ResourceTransaction<ClientOf<Pool>>;
    },
    async prepared(decider) {
      const prefix = globalId(decider, "");
      const list = `SELECT gid FROM pg_prepared_xacts
        WHERE database = current_database() AND starts_with(gid, ${literal(prefix)}) ORDER BY gid`;
      return (await select(list)).map(({ gid }) => gid?.slice(prefix.length) ?? "");
    },
    async isPreparedFor(decider, txnId, fingerprint) {
      const gid = globalId(decider, txnId);
      const [ofGid, ofFingerprint] = lockKeys(gid, fingerprint);
      // A transaction that 0.3.0 has prepared has no such lock.
      const [row] = await select(`SELECT (SELECT bool_or(objid = ${ofFingerprint}) FROM pg_locks
          WHERE locktype = 'advisory' AND objsubid = 2 AND classid = ${ofGid})::text AS own
        FROM pg_prepared_xacts WHERE database = current_database() AND gid = ${literal(gid)}`);
      return row && row.own !== "false";
    },
  };
}

function transactionOn(
  connection: PooledConnection,
  identity: Identity,
  timeoutMs: number,
): ResourceTransaction<unknown> {
  let checked: Promise<void> | undefined;
  let own: string | undefined;
  const check = (): Promise<void> =>
    (checked ??= connection
      .run(
        [...identity.afterProgram, identity.select(synchronous)],
        timeoutMs * constraintsTimeFactor,
      )
      .then((rows) => {
        identity.verify(rows.at(-1), true);
        own = rows.at(-1)?.[0]?.fingerprint ?? undefined;
      }, identity.failAtEnd));
  return {
    db: connection.db,
    abort: () => connection.rollback(),
    abandon: connection.abandon,
    check,
    fingerprint: () => own,
    async prepare(decider, txnId, fingerprint) {
      const gid = globalId(decider, txnId);
      try {
        // The check goes first and alone: nobody would finish what another database had prepared.
        await check();
        const lock =
          fingerprint && `SELECT pg_advisory_xact_lock_shared(${lockKeys(gid, fingerprint)})`;
        if (lock) await connection.send(lock).catch(identity.fail);
      } catch (error) {
        await connection.rollback();
        throw error;
      }
      await connection.commit(`PREPARE TRANSACTION ${literal(gid)}`).catch(identity.failAtEnd);
    },
  };
}

async function finish(
  connection: PooledConnection,
  statement: string,
  identity: Identity,
  fingerprint: string | undefined,
): Promise<void> {
  for (let pauses = 0; pauses < busyPausesMax; pauses += 1) {
    try {
      return void (await connection.send(statement));
    } catch (error) {
      const state = sqlState(error);
      if (state === "55000") {
        await connection.send(busyPause);
        continue;
      }
      // It does not exist, or belongs to another database. Only the right one may call it absent.
      if (state !== "42704" && state !== "0A000") throw error;
      const [found] = await connection.run([identity.select()]);
      return identity.verifyFingerprint(found, fingerprint);
    }
  }
  throw failure("database_unavailable", "another session is finishing the prepared transaction");
}
