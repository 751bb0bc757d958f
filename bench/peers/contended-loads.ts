/** All callers count up one key, each under the lock of lockd or of another service. */
import assert from "node:assert/strict";
import type { LockdClient } from "lockd";
import { expectOk, field, pad } from "../support/cycles.ts";
import { HttpConnection } from "../support/http-connection.ts";
import type { Workload } from "../support/load.ts";
import { type Counter, clientOf } from "./library-loads.ts";
import { redisAt, redlockOn } from "./redis-packages.ts";

type Change = (state: Counter) => Counter;

interface LockedCounter {
  /** Waits for the lock, stores what `change` returns, and unlocks. */
  update(change: Change, caller: number): Promise<unknown>;
  read(): Promise<Counter>;
  close(): unknown;
}

type OpenCounter = (url: string, callers: number) => LockedCounter | Promise<LockedCounter>;

interface Turn {
  readonly caller: number;
  readonly askedMs: number;
  readonly grantedMs: number;
}

const key = `contended_${process.pid}`;
const zero: Counter = { n: 0 };

type Update = (client: LockdClient, change: Change) => Promise<unknown>;

function lockd(update: Update, clientsOfCallers: "one" | "each" = "one"): OpenCounter {
  return async (url, callers) => {
    const length = clientsOfCallers === "one" ? 1 : callers;
    const clients = await Promise.all(Array.from({ length }, () => clientOf(url)));
    const clientFor = (caller: number) => clients[caller % length] ?? assert.fail("no client");
    return {
      update: (change, caller) => update(clientFor(caller), change),
      read: () => clientFor(0).load<Counter>(key),
      close: () => Promise.all(clients.map((client) => client.close())),
    };
  };
}

function underLease(save: "save" | "saveAndRelease"): Update {
  return (client, change) =>
    client.withLease(key, async (lease) => lease[save](change(await lease.loadOr(zero))));
}

const modify: Update = (client, change) =>
  client.modify(key, (state: Counter = zero) => change(state));

/** It has no queue: a caller tries again after the default pause, 200 ms on average. */
const redlock: OpenCounter = (url) => {
  const redis = redisAt(url);
  const locks = redlockOn(redis, { retryCount: -1 });
  const read = async (): Promise<Counter> => JSON.parse((await redis.get(key)) ?? "null") ?? zero;
  return {
    update: async (change) => {
      const lock = await locks.lock(`locks:${key}`, 30_000);
      await redis.set(key, JSON.stringify(change(await read())));
      await lock.unlock();
    },
    read,
    close: () => redis.disconnect(),
  };
};

/** The commit also frees the lock, so a turn takes one sync. */
const advisoryLock: OpenCounter = async (url, callers) => {
  const { Pool } = await import("pg");
  const pool = new Pool({ connectionString: url, max: callers });
  await pool.query(`CREATE TABLE ${key} (id int PRIMARY KEY, state jsonb)`);
  await pool.query(`INSERT INTO ${key} VALUES (1, $1)`, [zero]);
  const select = `SELECT state FROM ${key} WHERE id = 1`;
  return {
    update: async (change) => {
      const t = await pool.connect();
      await t.query("BEGIN");
      await t.query("SELECT pg_advisory_xact_lock(1)");
      const { state } = (await t.query(select)).rows[0];
      await t.query(`UPDATE ${key} SET state = $1 WHERE id = 1`, [change(state)]);
      await t.query("COMMIT");
      t.release();
    },
    read: async () => (await pool.query(select)).rows[0].state,
    close: () => pool.end(),
  };
};

async function callEtcd(connection: HttpConnection, route: string, body: object): Promise<string> {
  return expectOk(await connection.post(`/v3/${route}`, JSON.stringify(body))).body;
}

/** Callers that share a lease would share the lock, so each has its own. */
const etcdLock: OpenCounter = async (url, callers) => {
  const name = btoa(`locks/${key}`);
  const stateKey = btoa(key);
  const sessions = await Promise.all(
    Array.from({ length: callers }, async () => {
      const connection = new HttpConnection(url);
      const granted = await callEtcd(connection, "lease/grant", { TTL: 600 });
      return { connection, lease: field(granted, "ID") };
    }),
  );
  const sessionOf = (caller: number) => sessions[caller] ?? assert.fail("no such caller");
  const read = async (caller = 0): Promise<Counter> => {
    const found = await callEtcd(sessionOf(caller).connection, "kv/range", { key: stateKey });
    return JSON.parse(atob(field(found, "value")) || "null") ?? zero;
  };
  return {
    update: async (change, caller) => {
      const { connection, lease } = sessionOf(caller);
      const held = await callEtcd(connection, "lock/lock", { name, lease });
      const value = btoa(JSON.stringify(change(await read(caller))));
      await callEtcd(connection, "kv/put", { key: stateKey, value });
      await callEtcd(connection, "lock/unlock", { key: field(held, "key") });
    },
    read,
    close: () => {
      for (const { connection } of sessions) connection.close();
    },
  };
};

/** `turns` are in the order of the counter. Fairness is Jain's index of the callers' turns. */
function contentionOf(turns: readonly Turn[], callers: number, firstMs: number, lastMs: number) {
  const isMeasured = ({ grantedMs }: Turn): boolean => grantedMs >= firstMs && grantedMs <= lastMs;
  const measured = turns.filter(isMeasured);
  const handOvers = turns.filter(
    (turn, n) => isMeasured(turn) && turn.caller !== turns[n - 1]?.caller,
  );
  const shares = [...Map.groupBy(measured, ({ caller }) => caller).values()];
  const squares = shares.reduce((sum, { length }) => sum + length ** 2, 0);
  return {
    handOversPerSecond: (handOvers.length * 1000) / (lastMs - firstMs),
    fairness: measured.length ** 2 / (callers * squares),
  };
}

export function contending(open: OpenCounter): Workload {
  return async (url, callers) => {
    const counter = await open(url, callers);
    /** By the number that the turn has read. */
    const turns: Turn[] = [];
    let finished = 0;
    const takeTurn = async (caller: number): Promise<void> => {
      const askedMs = performance.now();
      // `modify` may run the function again; only its last run is stored.
      let last = { n: -1, grantedMs: 0 };
      await counter.update(({ n }) => {
        last = { n, grantedMs: performance.now() };
        return { n: n + 1, pad };
      }, caller);
      assert.equal(turns[last.n], undefined, `two turns have read ${last.n}`);
      turns[last.n] = { caller, askedMs, grantedMs: last.grantedMs };
      finished += 1;
    };
    return {
      cycles: Array.from({ length: callers }, (_, caller) => () => takeTurn(caller)),
      finish: async () => {
        assert.equal((await counter.read()).n, finished, "the counter differs from the turns");
        await counter.close();
      },
      // Every wait that overlaps the period counts, or a caller that starves would be left out.
      timesBetween: (firstMs, lastMs) =>
        turns
          .filter(({ askedMs, grantedMs }) => askedMs <= lastMs && grantedMs >= firstMs)
          .map(({ askedMs, grantedMs }) => grantedMs - askedMs),
      contentionBetween: (firstMs, lastMs) => contentionOf(turns, callers, firstMs, lastMs),
    };
  };
}

export const contendedLoads = {
  contendedSaveAndRelease: contending(lockd(underLease("saveAndRelease"))),
  contendedSave: contending(lockd(underLease("save"))),
  // One client lines up its own calls for a key, so only separate clients conflict.
  contendedModify: contending(lockd(modify, "each")),
  contendedModifyOneClient: contending(lockd(modify)),
  contendedRedlock: contending(redlock),
  contendedAdvisoryLock: contending(advisoryLock),
  contendedEtcd: contending(etcdLock),
} as const;
