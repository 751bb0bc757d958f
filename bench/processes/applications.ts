/** What one instance of an application does, with lockd and with its peers. */
import assert from "node:assert/strict";
import { realpathSync } from "node:fs";
import path from "node:path";
import { pathToFileURL } from "node:url";
import { graphileQueue, type JobQueue, queueOf } from "../peers/job-queues.ts";
import type { Counter } from "../peers/library-loads.ts";
import { pad } from "../support/cycles.ts";
import { type Claims, countClaims } from "./wasted-claims.ts";

/** In each process. */
const workers = 8;

export interface Target {
  /** Of the database, or of a lockd server. */
  readonly url: string;
  /** The built checkout of lockd; undefined for the peers. */
  readonly checkout: string | undefined;
}

export interface Application {
  /** Adds one to a key's counter, under its lock. */
  countUp(key: string): Promise<void>;
  read(key: string): Promise<number>;
  queue(name: string): Promise<JobQueue>;
  readonly claims: Claims;
}

export function openApplication({ url, checkout }: Target): Promise<Application> {
  return checkout === undefined ? openPeers(url) : openBuild(url, checkout);
}

async function openBuild(url: string, checkout: string): Promise<Application> {
  const libraryUrl = pathToFileURL(realpathSync(path.join(checkout, "dist/index.js"))).href;
  const claims = countClaims(libraryUrl);
  const library: typeof import("lockd") = await import(libraryUrl);
  // A warning is no failure here: this load is meant to outgrow a shared log.
  const logger = { debug() {}, warn: console.error };
  const client = url.startsWith("postgres:")
    ? await library.openLockd({ store: url, logger })
    : library.createClient({ endpoints: url, logger });
  return {
    countUp: (key) =>
      client.withLease(key, async (lease) => {
        const { n } = await lease.loadOr({ n: 0, pad });
        await lease.save({ n: n + 1, pad });
      }),
    read: async (key) => (await client.load<Counter>(key)).n,
    queue: async (name) => queueOf(client, name, workers, library),
    claims,
  };
}

export const createLeases = `CREATE TABLE leases (key text PRIMARY KEY, token bigint DEFAULT 1,
  expires timestamptz, state jsonb DEFAULT '{"n":0}')`;

const acquire = `INSERT INTO leases (key, expires) VALUES ($1, now() + interval '30 s')
  ON CONFLICT (key) DO UPDATE SET token = leases.token + 1, expires = excluded.expires
  WHERE leases.expires < now() RETURNING token, state`;

const saveAndRelease = `UPDATE leases SET state = $3, expires = '-infinity'
  WHERE key = $1 AND token = $2`;

/** Lease rows in two statements, and graphile-worker with its defaults. */
async function openPeers(url: string): Promise<Application> {
  const { Pool } = await import("pg");
  const pool = new Pool({ connectionString: url });
  const oneRow = async (statement: string, ...values: unknown[]) => {
    const { rowCount, rows } = await pool.query(statement, values);
    assert.equal(rowCount, 1, statement);
    return rows[0];
  };
  return {
    countUp: async (key) => {
      const { token, state } = await oneRow(acquire, key);
      await oneRow(saveAndRelease, key, token, { n: state.n + 1, pad });
    },
    read: async (key) => (await oneRow("SELECT state FROM leases WHERE key = $1", key)).state.n,
    queue: (name) => graphileQueue("default")(url, name, workers),
    claims: { tried: 0, wasted: 0 },
  };
}
