/** Each caller counts up a key of its own: with `modify`, and with what others offer for that. */
import assert from "node:assert/strict";
import { pad } from "../support/cycles.ts";
import type { Lanes, Workload } from "../support/load.ts";
import { type Counter, clientOf } from "./library-loads.ts";
import { redisAt } from "./redis-packages.ts";

interface Counters {
  /** Adds one, and resolves with the new count. */
  countUp(key: string, round: number): Promise<number>;
  read(key: string): Promise<number>;
  close(): unknown;
}

function keyOf(lane: number): string {
  return `bench/${process.pid}/${lane}`;
}

/** Checks the result of each cycle, and at the end what is stored. */
function lanesOn(counters: Counters, lanes: number): Lanes {
  const counts = Array.from({ length: lanes }, () => 0);
  return {
    cycles: counts.map((_, lane) => async (round) => {
      counts[lane] = await counters.countUp(keyOf(lane), round);
      assert.equal(counts[lane], round + 1);
    }),
    finish: async () => {
      const stored = await Promise.all(counts.map((_, lane) => counters.read(keyOf(lane))));
      assert.deepEqual(stored, counts);
      await counters.close();
    },
  };
}

/** Clients take turns at each key. With two, neither knows the state that it is to change. */
function modifying(clientCount: number): Workload {
  return async (url, lanes) => {
    const clients = await Promise.all(Array.from({ length: clientCount }, () => clientOf(url)));
    const clientFor = (round: number) => clients[round % clientCount] ?? assert.fail("no client");
    const next = ({ n }: Counter = { n: 0 }) => ({ n: n + 1, pad });
    const counters: Counters = {
      countUp: async (key, round) => (await clientFor(round).modify(key, next)).n,
      read: async (key) => (await clientFor(0).load<Counter>(key)).n,
      close: () => Promise.all(clients.map((client) => client.close())),
    };
    return lanesOn(counters, lanes);
  };
}

const compareAndSet = `if (redis.call('get', KEYS[1]) or '') ~= ARGV[1] then return 0 end
redis.call('set', KEYS[1], ARGV[2])
return 1`;

/** GET, then a script that writes unless the value has changed: one sync, as for `modify`. */
const redisCompareAndSet: Workload = async (url, lanes) => {
  const redis = redisAt(url);
  const script = await redis.script("LOAD", compareAndSet);
  const countIn = (text: string | null): number => (text === null ? 0 : JSON.parse(text).n);
  const counters: Counters = {
    countUp: async (key) => {
      const before = await redis.get(key);
      const n = countIn(before) + 1;
      const after = JSON.stringify({ n, pad });
      assert.equal(await redis.evalsha(script, 1, key, before ?? "", after), 1);
      return n;
    },
    read: async (key) => countIn(await redis.get(key)),
    close: () => redis.disconnect(),
  };
  return lanesOn(counters, lanes);
};

/** Lease and read, write, release: three commits. `url` is the directory of the socket. */
const leaseRows: Workload = async (url, lanes) => {
  const { Pool } = await import("pg");
  const pool = new Pool({ host: url, user: "postgres", max: lanes });
  await pool.query(`CREATE TABLE leases (key text PRIMARY KEY, owner text,
    expires timestamptz DEFAULT '-infinity', token bigint DEFAULT 0,
    state jsonb DEFAULT '{"n":0}')`);
  const keys = Array.from({ length: lanes }, (_, lane) => keyOf(lane));
  await pool.query("INSERT INTO leases (key) SELECT unnest($1::text[])", [keys]);
  const oneRow = async (statement: string, ...values: unknown[]) => {
    const { rowCount, rows } = await pool.query(statement, values);
    assert.equal(rowCount, 1, statement);
    return rows[0];
  };
  const acquire = `UPDATE leases SET owner = 'bench', expires = now() + interval '30 s',
    token = token + 1 WHERE key = $1 AND expires < now() RETURNING token, state`;
  const ifHeld = "WHERE key = $1 AND token = $2";
  const counters: Counters = {
    countUp: async (key) => {
      const { token, state } = await oneRow(acquire, key);
      const n = state.n + 1;
      await oneRow(`UPDATE leases SET state = $3 ${ifHeld}`, key, token, { n, pad });
      await oneRow(`UPDATE leases SET owner = NULL, expires = '-infinity' ${ifHeld}`, key, token);
      return n;
    },
    read: async (key) => (await oneRow("SELECT state FROM leases WHERE key = $1", key)).state.n,
    close: () => pool.query("DROP TABLE leases").then(() => pool.end()),
  };
  return lanesOn(counters, lanes);
};

export const modifyLoads = {
  modify: modifying(1),
  modifyAfterAnother: modifying(2),
  redisCompareAndSet,
  leaseRows,
} as const;
