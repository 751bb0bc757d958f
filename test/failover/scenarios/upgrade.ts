/** A cluster of the last release is upgraded under load: standbys, then owners, then programs. */
import assert from "node:assert/strict";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import type * as Library from "../../../src/index.ts";
import { checkoutOf, lastRelease, type Release } from "../../support/releases.ts";
import { type Cluster, currentProgram, type Island } from "../harness/cluster.ts";
import type { Server } from "../harness/server.ts";
import { Stage } from "../stage.ts";
import { leaderDiesAfterDeciding } from "./leader.ts";

/** A program that increments one key on all islands, in one transaction after another. */
class Counter {
  confirmed = 0;
  lastError: unknown;
  readonly #key: string;
  readonly #clients: readonly Library.LockdClient[];
  readonly #running: Promise<void>;
  #unknown = 0;
  #isStopping = false;

  constructor(key: string, clients: readonly Library.LockdClient[]) {
    this.#key = key;
    this.#clients = clients;
    this.#running = this.#run();
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    await this.#running;
    await Promise.all(this.#clients.map((client) => client.close()));
  }

  /** Every island must have every confirmed increment, and none that was refused. */
  async check(cluster: Cluster): Promise<void> {
    const request = { key: this.#key, owner: "audit", blockSeconds: -1 };
    const counts = new Set<number>();
    for (const { lockd } of cluster.islands) {
      // Each commit makes one version, and the acquire shows that the key is not held for ever.
      counts.add((await cluster.until("a counter", () => lockd.acquire(request))).version);
    }
    const [count = 0] = counts;
    const isRight = count >= this.confirmed && count <= this.confirmed + this.#unknown;
    const known = `${this.confirmed} confirmed and ${this.#unknown} unknown commits`;
    assert(counts.size === 1 && isRight, `the islands count ${[...counts]} after ${known}`);
  }

  async #run(): Promise<void> {
    for (let turn = 0; !this.#isStopping; turn += 1) {
      const home = this.#clients[turn % this.#clients.length];
      let isCommitting = false;
      const increment = async (tx: Library.Transaction): Promise<void> => {
        for (const client of this.#clients) {
          const key = await tx.on(client).acquire({ key: this.#key });
          await key.save({ count: (await key.loadOr({ count: 0 })).count + 1 });
        }
        isCommitting = true;
      };
      try {
        await home?.transaction(increment, { islands: true, ttlMs: 10_000, waitMs: 2_000 });
        this.confirmed += 1;
      } catch (error) {
        this.lastError = error;
        if (isCommitting && (error as Library.LockdError).outcomeUnknown) this.#unknown += 1;
      }
      await sleep(100);
    }
  }
}

/** One counter for each kind of certificate. */
async function startCounters(stage: Stage, version: Release | "this checkout"): Promise<Counter[]> {
  const { islands, bundles } = stage.cluster;
  const entry = pathToFileURL(path.join(await checkoutOf(version), "dist/index.js"));
  const { createClient }: typeof Library = await import(entry.href);
  return [bundles.client, bundles.coordinator].map((bundlePath) => {
    const clients = islands.map(({ endpoints }) => createClient({ endpoints, bundlePath }));
    return new Counter(`counter/${stage.newId()}`, clients);
  });
}

export async function rollingUpgrade(stage: Stage): Promise<void> {
  const { cluster, topology } = stage;
  const counters = await startCounters(stage, lastRelease);
  /** Restarts what is down, and waits until each counter has committed through each island. */
  const carryOn = async (): Promise<void> => {
    await cluster.restore();
    const goals = counters.map(({ confirmed }) => confirmed + cluster.islands.length);
    await cluster.until("more commits", () => {
      const behind = counters.find(({ confirmed }, at) => confirmed < (goals[at] ?? 0));
      if (behind !== undefined) throw new Error("a counter stands", { cause: behind.lastError });
    });
  };
  const upgrade = async (server: Server): Promise<void> => {
    await server.stop();
    server.program = currentProgram;
    await carryOn();
  };
  const upgradeStandbys = async (island: Island): Promise<Server> => {
    const owner = await cluster.owner(island);
    for (const server of island.servers) if (server !== owner) await upgrade(server);
    return owner;
  };
  try {
    await carryOn();
    const [first, ...rest] = cluster.islands as [Island, Island];
    const last = await upgradeStandbys(first);
    // The old release becomes the standby, and then takes over what the new one has written.
    await last.stop();
    await cluster.owner(first);
    await carryOn();
    for (const server of first.servers.toReversed()) if (server !== last) await server.kill();
    await cluster.owner(first);
    await carryOn();
    await upgrade(last);

    // Each release leads the other, and dies in the middle of a commit.
    for (const island of [first, rest[0]]) {
      await cluster.elect(island);
      await carryOn();
      await leaderDiesAfterDeciding(await Stage.on(cluster, topology, island), "does nothing");
    }
    for (const island of rest) await upgrade(await upgradeStandbys(island));
    counters.push(...(await startCounters(stage, "this checkout")));
    await carryOn();
  } finally {
    await Promise.all(counters.map((counter) => counter.stop()));
  }
  for (const counter of counters) await counter.check(cluster);
}
