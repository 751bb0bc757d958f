import { subscribe } from "node:diagnostics_channel";
import { setTimeout as sleep } from "node:timers/promises";
import type { Measured } from "./children.ts";
import type { Cycle } from "./cycles.ts";
import { HttpConnection } from "./http-connection.ts";

export interface LoadResult {
  readonly cyclesPerSecond: number;
  /** Server CPU of one cycle, all threads, in microseconds. */
  readonly cpuMicros: number;
  /** The same of the load's process. */
  readonly loadCpuMicros: number;
  /** Requests of one cycle by Node's HTTP clients: tells which transport the library used. */
  readonly httpRequests: number;
  /** Milliseconds of one cycle. */
  readonly p50: number;
  readonly p99: number;
}

export interface LoadOptions {
  readonly connections: number;
  readonly seconds: number;
  /** Default: a third of `seconds`. */
  readonly warmUpSeconds?: number;
}

/**
 * A lane is one simulated client, which repeats a cycle. A cycle rejects unless it did its work.
 */
export interface Lanes {
  readonly cycles: readonly ((round: number) => Promise<void>)[];
  /** Checks what is left, and closes the connections. */
  finish(): Promise<void> | void;
}

export type Workload = (url: string, lanes: number) => Lanes | Promise<Lanes>;

/** A cycle on one keep-alive connection for each lane. */
export function overHttp(cycle: Cycle): Workload {
  return (url, lanes) => {
    const connections = Array.from({ length: lanes }, () => new HttpConnection(url));
    return {
      cycles: connections.map((connection, lane) => (round) => cycle(connection, lane, round)),
      finish: () => {
        for (const connection of connections) connection.close();
      },
    };
  };
}

/** Runs a cycle over HTTP from this process. */
export function load(
  server: Pick<Measured, "url" | "cpuMicros">,
  options: LoadOptions & { readonly cycle: Cycle },
): Promise<LoadResult> {
  return drive(server, overHttp(options.cycle), options);
}

/** Runs a workload for a while, after a warm-up. */
export async function drive(
  server: Pick<Measured, "url" | "cpuMicros">,
  workload: Workload,
  { connections, seconds, warmUpSeconds = seconds / 3 }: LoadOptions,
): Promise<LoadResult> {
  let requests = 0;
  for (const channel of ["undici:request:create", "http.client.request.start"]) {
    subscribe(channel, () => {
      requests += 1;
    });
  }
  const counters = () => {
    const { user, system } = process.cpuUsage();
    return { ms: performance.now(), server: server.cpuMicros(), load: user + system, requests };
  };
  const lanes = await workload(server.url, connections);
  let phase: "warm-up" | "measuring" | "over" = "warm-up";
  const times: number[] = [];
  const running = Promise.all(
    lanes.cycles.map(async (cycle) => {
      for (let round = 0; phase !== "over"; round += 1) {
        const from = performance.now();
        await cycle(round);
        if (phase === "measuring") times.push(performance.now() - from);
      }
    }),
  );
  await Promise.race([running, sleep(warmUpSeconds * 1000)]);
  const before = counters();
  phase = "measuring";
  await Promise.race([running, sleep(seconds * 1000)]);
  phase = "over";
  const after = counters();
  await running;
  await lanes.finish();
  const count = times.sort((a, b) => a - b).length;
  return {
    cyclesPerSecond: (count * 1000) / (after.ms - before.ms),
    cpuMicros: (after.server - before.server) / count,
    loadCpuMicros: (after.load - before.load) / count,
    httpRequests: (after.requests - before.requests) / count,
    p50: times[Math.floor(count / 2)] ?? 0,
    p99: times[Math.floor(count * 0.99)] ?? 0,
  };
}
