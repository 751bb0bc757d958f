/** PostgreSQL as a further database, by `PREPARE TRANSACTION`. */
import { failure, LockdConfigError } from "../../../api/errors.ts";
import { databaseFailure, sqlState } from "../../../platform/postgres/failures.ts";
import { literal, synchronous } from "../../../platform/postgres/statements.ts";
import type { ResourceManager } from "../ports.ts";
import { answerMsMax, PoolConnections, type PooledConnection } from "./connections.ts";
import { type ClientOf, isPool, type PostgresPool } from "./driver.ts";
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

/** Another session that is finishing the same transaction gets 5 s for it. */
const busyPause = "SELECT pg_sleep(0.05)";
const busyPausesMax = 100;

/**
 * Creates the schema `lockd` if it is missing. It takes only a pool: `COMMIT PREPARED` runs outside
 * any transaction, where the two functions of another driver cannot send it.
 */
export async function postgresResourceManager<Pool extends PostgresPool>(
  pool: Pool,
  { timeoutMs = answerMsMax } = {},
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
  const finisher = (verb: string) => (decider: string, txnId: string) => {
    const statement = `${verb} PREPARED ${literal(globalId(decider, txnId))}`;
    return connections.borrow((one) => finish(one, statement, identity)).catch(identity.fail);
  };
  return {
    name: identity.name,
    isTransient,
    isConflict,
    commit: finisher("COMMIT"),
    rollback: finisher("ROLLBACK"),
    async begin() {
      const connection = await connections.begin().catch(identity.fail);
      let checked: Promise<void> | undefined;
      const check = (): Promise<void> =>
        (checked ??= connection
          .run(
            [...identity.afterProgram, identity.select(synchronous)],
            timeoutMs * constraintsTimeFactor,
          )
          .then((rows) => identity.verify(rows.at(-1), true), identity.failAtEnd));
      return {
        db: connection.db as ClientOf<Pool>,
        abort: () => connection.rollback(),
        abandon: connection.abandon,
        check,
        async prepare(decider, txnId) {
          // The check goes first and alone: nobody would finish what another database had prepared.
          await check().catch((error) => connection.rollback().then(() => Promise.reject(error)));
          await connection
            .commit(`PREPARE TRANSACTION ${literal(globalId(decider, txnId))}`)
            .catch(identity.failAtEnd);
        },
      };
    },
    async prepared(decider) {
      const prefix = globalId(decider, "");
      const list = `SELECT gid FROM pg_prepared_xacts
        WHERE database = current_database() AND starts_with(gid, ${literal(prefix)}) ORDER BY gid`;
      const [found, rows = []] = await connections
        .alone([identity.select(), list])
        .catch(identity.fail);
      identity.verify(found);
      return rows.map(({ gid }) => gid?.slice(prefix.length) ?? "");
    },
  };
}

async function finish(connection: PooledConnection, statement: string, identity: Identity) {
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
      return identity.verify((await connection.send(identity.select()))[0]?.rows);
    }
  }
  throw failure("database_unavailable", "another session is finishing the prepared transaction");
}
