/**
 * Measures several servers in interleaved rounds, so that noise on the machine affects all alike.
 */
import assert from "node:assert/strict";
import type { Measured } from "../support/children.ts";
import { loadInChild } from "../support/load-in-child.ts";
import type { CycleName } from "../support/named-cycles.ts";
import type { Figures, Round, Row, Settings } from "./comparison.ts";
import type { Service } from "./services.ts";

export type Contender = readonly [
  service: Service,
  load: (server: Measured, settings: Settings) => Promise<Figures>,
];

/** Cycles a second of a load from a fresh process. */
export function rateOf(cycle: CycleName): Contender[1] {
  return async (server, settings) => {
    const result = await loadInChild(server, { ...settings, cycle });
    assert(result.cyclesPerSecond > 0, `${cycle} finished no cycle`);
    // A new client's first calls go over HTTP, which shows in a short backlog.
    const firstCalls = (2 * settings.connections) / settings.messages;
    const isOverHttp = result.httpRequests > Math.max(0.01, firstCalls);
    assert.equal(isOverHttp, cycle === "libraryOverHttp", `${cycle} used the other transport`);
    const { cyclesPerSecond: value, cpuMicros: serverMicros, loadCpuMicros: loadMicros } = result;
    if (server.pid === process.pid) return { value, totalMicros: loadMicros };
    return { value, serverMicros, loadMicros, totalMicros: serverMicros + loadMicros };
  };
}

/** The rate of a backlog of transactions, which has a third of the usual size. */
export function transactionsOf(cycle: CycleName, connections: number): Contender[1] {
  return async (server, settings) => {
    const messages = Math.ceil(settings.messages / 3);
    const result = await loadInChild(server, { ...settings, cycle, connections, messages });
    return { value: result.cyclesPerSecond, loadMicros: result.loadCpuMicros };
  };
}

/** The median of the times that a load reports. */
export function medianOf(cycle: CycleName, connections: number): Contender[1] {
  return async (server, settings) => {
    const { p50, cyclesPerSecond } = await loadInChild(server, { ...settings, cycle, connections });
    assert(p50 > 0, `${cycle} finished no cycle`);
    return { value: p50, cyclesPerSecond };
  };
}

/** How often a second a contended lock goes to another caller. */
export function handOversOf(cycle: CycleName, connections: number): Contender[1] {
  return async (server, settings) => {
    const result = await loadInChild(server, { ...settings, cycle, connections });
    const { cyclesPerSecond, p99: p99Ms, contention } = result;
    assert(cyclesPerSecond > 0 && contention !== undefined, `${cycle} finished no cycle`);
    const { handOversPerSecond: value, fairness } = contention;
    return { value, cyclesPerSecond, p99Ms, fairness };
  };
}

/** Server CPU of one of the calls of a cycle. */
export function cpuOf(cycle: CycleName, calls: number): Contender[1] {
  return async (server, settings) => {
    const { serverMicros = Number.NaN } = await rateOf(cycle)(server, settings);
    return { value: serverMicros / calls };
  };
}

/** The entries that `--only` leaves. */
export function wantedOf<One>(
  all: Readonly<Record<string, One>>,
  { only }: Settings,
): [string, One][] {
  return Object.entries(all).filter(([name]) => only?.includes(name) ?? true);
}

/**
 * Each service is started once and runs for all rounds, so that it is as warm as a server in use.
 */
export function interleaved(
  contenders: Readonly<Record<string, Contender>>,
  hasLibrary = (name: string) => name.startsWith("library"),
): Row["measure"] {
  return async (settings) => {
    const wanted = wantedOf(contenders, settings);
    const servers = new Map<Service, Measured | undefined>();
    for (const [name, [service]] of wanted) {
      if (!servers.has(service)) servers.set(service, await service());
      if (servers.get(service) === undefined) console.log(`  ${name}: not installed, skipped`);
    }
    const rounds: Round[] = [];
    while (rounds.length < settings.rounds) {
      const round: Record<string, Figures> = {};
      for (const [name, [service, load]] of wanted) {
        const server = servers.get(service);
        // Once the servers are warm, only a library has much code to compile.
        const isCold = rounds.length === 0 || hasLibrary(name);
        const warmUpSeconds = settings.warmUpSeconds / (isCold ? 1 : 4);
        if (server !== undefined) round[name] = await load(server, { ...settings, warmUpSeconds });
      }
      rounds.push(round);
    }
    await Promise.all([...servers.values()].map((server) => server?.stop()));
    return rounds;
  };
}
