/**
 * Memory of many held keys and many blocked waiters, keepalives under that load, and the peak
 * memory with many states: plain, encrypted, and on request with random text, which takes minutes.
 *
 * node bench/many.ts [held|waiters|plain|encrypted|random...] [--keys 100000]
 *   [--waiters 10000] [--states 20000] [--program bin/lockd.js of another build]
 */
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { parseArgs } from "node:util";
import { clientOf } from "./peers/library-loads.ts";
import { lockdProgram, type Measured, startLockd } from "./support/children.ts";
import type { Cycle } from "./support/cycles.ts";
import { HttpConnection } from "./support/http-connection.ts";
import { load } from "./support/load.ts";

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    keys: { type: "string", default: "100000" },
    waiters: { type: "string", default: "10000" },
    states: { type: "string", default: "20000" },
    program: { type: "string", default: lockdProgram },
  },
});
const keys = Number(values.keys);
const waiters = Number(values.waiters);
const states = Number(values.states);

/** Just small enough to be kept inside a key's record, and so in the server's caches. */
const stateBytes = 7_500;

const indexingMsMax = 600_000;

/** Milliseconds after which V8 has given back what the burst of connections left behind. */
const settleMs = 20_000;

async function withServer(use: (server: Measured) => Promise<void>, isEncrypted = false) {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-bench-"));
  const env = { ...process.env, LOCKD_CONFIG_DIR: directory };
  for (const kind of isEncrypted ? ["ca", "server"] : []) {
    execFileSync(lockdProgram, ["auth", "new", kind], { env });
  }
  const flags = ["--bundle", path.join(directory, "server.pem"), "--disable-mtls"];
  const store = `disk://${directory}/store`;
  const server = await startLockd(store, isEncrypted ? flags : [], {}, values.program);
  try {
    await use(server);
  } finally {
    await server.stop();
    rmSync(directory, { recursive: true, force: true });
  }
}

function acquireBody(key: string, block: number): string {
  return `{"key":"${key}","owner":"bench","ttl_seconds":1800,"block_seconds":${block}}`;
}

async function hold(server: Measured, count: number): Promise<string> {
  let next = 0;
  let first = "";
  const lanes = Array.from({ length: 64 }, async () => {
    const connection = new HttpConnection(server.url);
    while (next < count) {
      const key = `held/${next++}`;
      const { body } = await connection.post("/v1/acquire", acquireBody(key, -1));
      if (key === "held/0") first = body;
    }
    connection.close();
  });
  await Promise.all(lanes);
  return first;
}

function keepalives(lease: string): Cycle {
  const { lease_id, txn_id } = JSON.parse(lease) as { lease_id: string; txn_id: string };
  const body = JSON.stringify({ key: "held/0", lease_id, txn_id, ttl_seconds: 1800 });
  return async (connection) => {
    const response = await connection.post("/v1/keepalive", body, "X-Fencing-Token: 1\r\n");
    if (!response.head.startsWith("HTTP/1.1 200")) throw new Error(response.head);
  };
}

const p99Of = async (server: Measured, lease: string): Promise<number> =>
  (await load(server, { connections: 1, seconds: 3, cycle: keepalives(lease) })).p99;

async function manyHeld(server: Measured): Promise<void> {
  console.log(`idle server: ${server.rssMegabytes().toFixed(0)} MiB`);
  const lease = await hold(server, 1);
  const unloaded = await p99Of(server, lease);
  await hold(server, keys);
  await new Promise((resolve) => setTimeout(resolve, 1000));
  const rss = server.rssMegabytes();
  const loaded = await p99Of(server, lease);
  console.log(
    `${keys} keys held: ${rss.toFixed(0)} MiB; keepalive p99 ${unloaded.toFixed(2)} ms alone, ` +
      `${loaded.toFixed(2)} ms then: ${(loaded / unloaded).toFixed(2)} x`,
  );
}

async function manyWaiters(server: Measured): Promise<void> {
  const lease = await hold(server, 1);
  const unloaded = await p99Of(server, lease);
  const blocked = Array.from({ length: waiters }, () => new HttpConnection(server.url));
  for (const connection of blocked) void connection.post("/v1/acquire", acquireBody("held/0", 0));
  await new Promise((resolve) => setTimeout(resolve, 4000));
  const burst = server.rssMegabytes();
  const loaded = await p99Of(server, lease);
  await new Promise((resolve) => setTimeout(resolve, settleMs));
  console.log(
    `${waiters} blocked waiters: ${burst.toFixed(0)} MiB after the burst of connections, ` +
      `${server.rssMegabytes().toFixed(0)} MiB when they have waited a while; ` +
      `keepalive p99 ${unloaded.toFixed(2)} ms alone, ` +
      `${loaded.toFixed(2)} ms then: ${(loaded / unloaded).toFixed(2)} x`,
  );
  for (const connection of blocked) connection.close();
}

/** Creates each state, replaces it, and queries them all. @returns the server's peak in MiB */
async function manyStates(server: Measured, newText: () => string): Promise<number> {
  const client = await clientOf(server.url);
  let next = 0;
  const lanes = Array.from({ length: 64 }, async () => {
    while (next < 2 * states) {
      await client.withLease(`states/${next++ % states}`, async (lease) => {
        const { n } = await lease.loadOr({ n: 0 });
        await lease.save({ n: n + 1, text: newText() });
      });
    }
  });
  await Promise.all(lanes);
  const query = { lql: "/n=2", refresh: "wait_for" } as const;
  const { keys: found } = await client.query(query, { timeoutMs: indexingMsMax });
  if (found.length === 0) throw new Error("the index has none of the states");
  await client.close();
  return (
    Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${server.pid}/status`, "utf8"))?.[1]) / 1024
  );
}

const isWanted = (part: string): boolean => positionals.length === 0 || positionals.includes(part);
if (isWanted("held")) await withServer(manyHeld);
if (isWanted("waiters")) await withServer(manyWaiters);
const randomText = (): string => randomBytes((stateBytes * 3) / 4).toString("base64");
const kinds = ["plain", "encrypted"].filter(isWanted);
if (positionals.includes("random")) kinds.push("random");
for (const kind of kinds) {
  const newText = kind === "random" ? randomText : () => "x".repeat(stateBytes);
  await withServer(async (server) => {
    const peak = await manyStates(server, newText);
    console.log(`${states} states of ${stateBytes} bytes, ${kind}: ${peak.toFixed(0)} MiB at most`);
  }, kind === "encrypted");
}
