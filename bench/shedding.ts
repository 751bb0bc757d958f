/**
 * What load shedding costs and gives. Two servers run the lock cycle at the same time, one of them
 * with `--qrf-disabled`, while one more client of each renews a lease. Each is the other's busy
 * neighbour. `LOCKD_QRF_*` variables reach the shedding one.
 *
 * node bench/shedding.ts [CONNECTIONS] [SECONDS] [mem|disk]
 */
import { execFile } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { type Measured, startLockd } from "./support/children.ts";
import { HttpConnection } from "./support/http-connection.ts";
import type { LoadResult } from "./support/load.ts";

const [connections = "64", seconds = "6", store = "mem"] = process.argv.slice(2);
const directory = mkdtempSync(path.join(tmpdir(), "lockd-bench-"));
const clients = path.join(import.meta.dirname, "support/many-clients-load.ts");

function start(isDisabled: boolean): Promise<Measured> {
  process.env.LOCKD_CONFIG_DIR = directory;
  process.env.LOCKD_QRF_DISABLED = String(isDisabled);
  return startLockd(store === "mem" ? "mem://" : `disk://${directory}/${isDisabled}`);
}

/** Renews one lease until `done`; the times of the renewals after the clients' warm-up, sorted. */
async function renewals(url: string, done: AbortSignal): Promise<number[]> {
  const connection = new HttpConnection(url);
  const { body } = await connection.post("/v1/acquire", '{"key":"held","owner":"bench"}');
  const { lease_id, txn_id, fencing_token } = JSON.parse(body) as Record<string, string>;
  const renewal = JSON.stringify({ key: "held", lease_id, txn_id });
  const times: number[] = [];
  await sleep(Number(seconds) * 500);
  while (!done.aborted) {
    const from = performance.now();
    await connection.post("/v1/keepalive", renewal, `X-Fencing-Token: ${fencing_token}\r\n`);
    times.push(performance.now() - from);
    await sleep(Math.max(0, 200 - (performance.now() - from)));
  }
  connection.close();
  return times.sort((a, b) => a - b);
}

async function measure({ pid, url }: Measured): Promise<string> {
  const done = new AbortController();
  const renewing = renewals(url, done.signal);
  const words = ["--no-warnings", clients, String(pid), url, seconds, connections];
  const { stdout } = await promisify(execFile)(process.execPath, words).finally(() => done.abort());
  const { cyclesPerSecond, cpuMicros, p50, p99 } = JSON.parse(stdout) as LoadResult;
  const times = await renewing;
  return (
    `${cyclesPerSecond.toFixed(0)} cycles/s, ${(cpuMicros / 3).toFixed(1)} us CPU a request, ` +
    `cycle p50 ${p50.toFixed(0)} ms, p99 ${p99.toFixed(0)} ms; ` +
    `renewal p50 ${times[times.length >> 1]?.toFixed(0)} ms, max ${times.at(-1)?.toFixed(0)} ms`
  );
}

const servers = [await start(true), await start(false)];
try {
  const [off, on] = await Promise.all(servers.map(measure));
  console.log(`${connections} connections, ${store}\n  off: ${off}\n  on:  ${on}`);
} finally {
  await Promise.all(servers.map((server) => server.stop()));
  rmSync(directory, { recursive: true, force: true });
}
