/**
 * Kills servers with -9, freezes them and cuts their links, under mixed load. Every confirmed
 * transfer must be whole, no refused one may show, and nothing may stay in doubt.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { Cluster, type ClusterOptions } from "../failover/harness/cluster.ts";
import type { Server } from "../failover/harness/server.ts";
import { Rng } from "../sim/rng.ts";
import { IslandLoad } from "./island-load.ts";

export interface IslandChaosOptions {
  readonly cluster: ClusterOptions;
  readonly seed: number;
  readonly log: (text: string) => void;
  /** Asked before each fault, with the number of faults so far. */
  readonly isOver: (faults: number) => boolean;
  /** A fault lasts up to this long, in milliseconds. */
  readonly faultMsMax: number;
  /** The pause of each client after each transaction. Default: none. */
  readonly pauseMs?: number;
  /** The name of a server that is never killed, so that a leak would show in it. */
  readonly neverKilled?: string;
}

type Fault = (cluster: Cluster, hit: readonly Server[], other: Server) => unknown;

/** In the order in which they are injected. */
const faults: Record<string, Fault> = {
  kill: (_, hit) => Promise.all(hit.map((server) => server.kill())),
  freeze: (_, hit) => hit.map((server) => server.freeze()),
  "cut one link": ({ network }, hit, other) => network.cut(other, hit),
  "cut off": ({ network, servers }, hit) => network.partition(hit, servers),
  "refuse calls": ({ network, servers }, hit) => network.cut(servers, hit, "reset"),
};

/**
 * @throws when a balance is wrong, a transfer is missing or refused, or a transaction never ends
 */
export async function runIslandChaos(options: IslandChaosOptions): Promise<string> {
  const rng = new Rng(options.seed);
  const cluster = await Cluster.start(options.cluster);
  const load = new IslandLoad(cluster, rng, options.pauseMs ?? 0);
  let count = 0;
  let keepFiles = true;
  /** Transfers must continue after every fault. */
  const waitForProgress = async (): Promise<void> => {
    const enough = load.confirmed.size + rng.between(5, 30);
    const grows = cluster.until("more transfers", () => load.confirmed.size >= enough);
    await Promise.race([load.running, grows]);
  };
  try {
    for (await waitForProgress(); !options.isOver(count); await waitForProgress()) {
      await injectFault(cluster, count, rng, options);
      count += 1;
      if (count % 10 === 0) options.log(`${count} faults, ${load.confirmed.size} transfers`);
    }
    await load.audit(rng);
    keepFiles = false;
  } finally {
    if (keepFiles) options.log(`the stores and logs are kept in ${cluster.directory}`);
    await load.close();
    await cluster.close({ keepFiles });
  }
  const { started, confirmed, unknown } = load;
  return (
    `${count} faults, ${confirmed.size} transfers between ${cluster.islands.length} islands all ` +
    `whole, ${started - confirmed.size - unknown.size} given up, ${unknown.size} unknown`
  );
}

/** Hits the leader half the time, and sometimes two servers, which may be a majority. */
async function injectFault(cluster: Cluster, count: number, rng: Rng, options: IslandChaosOptions) {
  const kinds = Object.entries(faults);
  const [name, fault] = kinds[count % kinds.length] as [string, Fault];
  const { servers } = cluster;
  const targets = servers.filter((one) => name !== "kill" || one.name !== options.neverKilled);
  const { server: leader } = await cluster.leader();
  const first = rng.chance(0.5) && targets.includes(leader) ? leader : rng.pick(targets);
  const hit = rng.chance(0.15) ? [...new Set([first, rng.pick(targets)])] : [first];
  await fault(cluster, hit, rng.pick(servers.filter((server) => server !== first)));
  await sleep(rng.between(0, rng.chance(0.5) ? 1_000 : options.faultMsMax));
  await cluster.restore();
}
