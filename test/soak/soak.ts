/**
 * A server under mixed load for any length of time: transactions that commit, roll back or are
 * abandoned, attachments, messages, expiring leases, killed clients. After the load stops, nothing
 * may be left of it on disk or in memory.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { freePort } from "../../examples/support/free-port.ts";
import { HttpLockd } from "../../src/client/transports/http/http-lockd.ts";
import { createClient } from "../../src/index.ts";
import { untilServing } from "../chaos/server-process.ts";
import { type Counts, SoakClients } from "./clients.ts";
import type { Sample } from "./slope.ts";
import {
  type Memory,
  maxTtlSeconds,
  SoakServer,
  sweepGraceMs,
  sweepIntervalMs,
} from "./soak-server.ts";
import { leftIn } from "./store-left.ts";

export interface SoakReport {
  readonly counts: Counts;
  readonly refusals: ReadonlyMap<string, number>;
  readonly left: readonly string[];
  /** Finished handlers, leases and transactions that the client still refers to. */
  readonly kept: number;
  readonly memory: Readonly<Record<keyof Memory, readonly Sample[]>>;
}

export interface SoakOptions {
  readonly seconds: number;
  readonly log: (text: string) => void;
}

/** Milliseconds between two samples of memory on average, at least; each is a full collection. */
const sampleMsMin = 1_000;
const samplesWanted = 720;

/** Milliseconds until every lease is over, the server has been idle, and has swept twice. */
const quietMs = maxTtlSeconds * 1_000 + sweepGraceMs + 6 * sweepIntervalMs;

/** @throws when the server dies, or a client fails with anything but a lockd refusal */
export async function soak({ seconds, log }: SoakOptions): Promise<SoakReport> {
  const directory = mkdtempSync(path.join(tmpdir(), "lockd-soak-"));
  const port = await freePort();
  const server = new SoakServer(directory, port);
  const endpoints = `http://127.0.0.1:${port}`;
  // One client uses HTTP, the other WebSocket.
  const lockd = new HttpLockd({ endpoints, failureRetries: 0, wire: "never" });
  const client = createClient({ endpoints });
  try {
    await untilServing(lockd);
    const clients = new SoakClients({ client, lockd, port });
    const running = clients.run();
    const watching = watchMemory(server, { seconds, log, counts: clients.counts });
    // The clients end early only by failing.
    await Promise.race([watching, running]);
    clients.stop();
    await running;
    const memory = await watching;
    const kept = await clients.listening.end();
    await clients.drain(maxTtlSeconds * 1_000);
    await Promise.all([client.close(), lockd.close()]);
    await sleep(quietMs);
    await server.stop();
    const { counts, refusals } = clients;
    return { counts, refusals, memory, kept, left: await leftIn(directory) };
  } finally {
    server.kill();
    await Promise.all([client.close(), lockd.close()]);
    rmSync(directory, { recursive: true, force: true });
  }
}

async function watchMemory(
  server: SoakServer,
  { seconds, log, counts }: SoakOptions & { readonly counts: Counts },
): Promise<SoakReport["memory"]> {
  const memory = { heapUsed: [] as Sample[], external: [] as Sample[], rss: [] as Sample[] };
  const pauseMs = Math.max(sampleMsMin, (seconds * 1_000) / samplesWanted);
  const from = performance.now();
  let lastLogMs = 0;
  for (;;) {
    // The heap rises and falls with each journal segment. Regular samples could turn that
    // into a slope.
    await sleep(pauseMs * (0.5 + Math.random()));
    const atMs = performance.now() - from;
    const now = await server.memory();
    for (const name of ["heapUsed", "external", "rss"] as const) {
      memory[name].push({ atMs, bytes: now[name] });
    }
    if (atMs >= seconds * 1_000) return memory;
    if (atMs - lastLogMs < 60_000) continue;
    lastLogMs = atMs;
    const heapMiB = (now.heapUsed / 2 ** 20).toFixed(1);
    log(`${Math.round(atMs / 60_000)} min, ${counts.committed} commits, heap ${heapMiB} MiB`);
  }
}
