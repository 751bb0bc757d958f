import { subscribe } from "node:diagnostics_channel";
import { setTimeout as sleep } from "node:timers/promises";
import type { Measured } from "./children.ts";
import type { Cycle } from "./cycles.ts";
import { HttpConnection } from "./http-connection.ts";

export interface LoadResult {
  /** Those that were measured. */
  readonly cycles: number;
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
  readonly contention?: Contention | undefined;
}

/** How lanes have shared one lock. */
export interface Contention {
  readonly handOversPerSecond: number;
  readonly fairness: number;
}

export interface LoadOptions {
  readonly connections: number;
  readonly seconds: number;
  /** Default: a third of `seconds`. */
  readonly warmUpSeconds?: number;
  /** The size of a backlog. */
  readonly messages?: number;
}

/**
 * A lane is one simulated client, which repeats a cycle. A cycle rejects unless it did its work.
 */
export interface Lanes {
  readonly cycles: readonly ((round: number) => Promise<void>)[];
  /** Checks what is left, and closes the connections. */
  finish(): Promise<void> | void;
  /** After `finish`: the milliseconds of what belongs to that period, in place of the cycles'. */
  timesBetween?(firstMs: number, lastMs: number): number[];
  /** After `finish`, for lanes that share one lock. */
  contentionBetween?(firstMs: number, lastMs: number): Contention;
}

export type Workload = (url: string, lanes: number) => Lanes | Promise<Lanes>;

/** Prepares a fixed amount of work. Only `run` is measured; `finish` checks what is left. */
export type Backlog = (
  url: string,
  options: { readonly name: string; readonly lanes: number; readonly count: number },
) => Promise<{ run(): Promise<void>; finish(): Promise<void> }>;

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

/** Reads the time, the CPU of both sides, and the requests by Node's HTTP clients. */
function countersOf(server: Pick<Measured, "cpuMicros">) {
  let requests = 0;
  for (const channel of ["undici:request:create", "http.client.request.start"]) {
    subscribe(channel, () => {
      requests += 1;
    });
  }
  return () => {
    const { user, system } = process.cpuUsage();
    return { ms: performance.now(), server: server.cpuMicros(), load: user + system, requests };
  };
}

type Counters = ReturnType<ReturnType<typeof countersOf>>;

function perCycle(before: Counters, after: Counters, count: number) {
  return {
    cycles: count,
    cyclesPerSecond: (count * 1000) / (after.ms - before.ms),
    cpuMicros: (after.server - before.server) / count,
    loadCpuMicros: (after.load - before.load) / count,
    httpRequests: (after.requests - before.requests) / count,
  };
}

/** Runs a backlog twice: the first time is the warm-up. Its items count as cycles. */
export async function driveBacklog(
  server: Pick<Measured, "url" | "cpuMicros">,
  backlog: Backlog,
  { connections: lanes, messages: count = 30_000 }: LoadOptions,
): Promise<LoadResult> {
  const counters = countersOf(server);
  const pass = async (name: string) => {
    const work = await backlog(server.url, { name: `${name}-${process.pid}`, lanes, count });
    const before = counters();
    await work.run();
    const result = perCycle(before, counters(), count);
    await work.finish();
    return result;
  };
  await pass("warm-up");
  return { ...(await pass("bench")), p50: 0, p99: 0 };
}

/** Runs a workload for a while, after a warm-up. */
export async function drive(
  server: Pick<Measured, "url" | "cpuMicros">,
  workload: Workload,
  { connections, seconds, warmUpSeconds = seconds / 3 }: LoadOptions,
): Promise<LoadResult> {
  const counters = countersOf(server);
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
  const sorted = (lanes.timesBetween?.(before.ms, after.ms) ?? times).sort((a, b) => a - b);
  return {
    ...perCycle(before, after, times.length),
    p50: sorted[Math.floor(sorted.length / 2)] ?? 0,
    p99: sorted[Math.floor(sorted.length * 0.99)] ?? 0,
    contention: lanes.contentionBetween?.(before.ms, after.ms),
  };
}
