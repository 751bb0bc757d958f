/** How an operator takes islands out of their cluster: `lockd tc leave NAME` and `tc remove`. */
import type { Operator } from "./operator.ts";
import type { Server } from "./server.ts";
import type { Stage } from "./stage.ts";

export class Departures {
  readonly #stage: Stage;
  readonly #operator: Operator;

  constructor(stage: Stage, operator: Operator) {
    this.#stage = stage;
    this.#operator = operator;
  }

  get staying(): readonly Server[] {
    return this.#stage.living.filter(({ isLeaving }) => !isLeaving);
  }

  /** False while some island has yet to join, and could take a shrunken cluster for a lone one. */
  get isOneCluster(): boolean {
    const ids = this.#stage.members.map(({ disk }) => disk.acceptorState?.config?.clusterId);
    return ids.every((id) => id !== undefined && id === ids[0]);
  }

  /** Repeats the call as the command does, at any island, the leaving one included. */
  async leave(server: Server, attempts: number): Promise<void> {
    const { rng, scheduler } = this.#stage;
    server.isLeaving = true;
    server.mayLag = true;
    const at = rng.pick([server, ...this.staying]);
    for (let left = attempts; left > 0 && !(await this.#depart(at, server.name)); left -= 1) {
      await scheduler.sleep(500);
    }
  }

  /** The others take the island for gone, but it comes back with all that it held. */
  stopFor(server: Server, downMs: number): void {
    const stage = this.#stage;
    stage.note(`${server.name} is stopped for ${downMs.toFixed(0)} ms`);
    Object.assign(server, { isGone: true, returns: true, mayLag: true });
    if (server.node.process.up) server.node.crash();
    stage.scheduler.after(downMs, () => {
      const isNamed = this.#operator.configOf(server)?.islands.includes(server.name);
      if (isNamed === false) stage.count("returns of removed islands");
      Object.assign(server, { isGone: false, returns: false });
      this.#operator.join(server);
    });
  }

  /** One attempt to remove the islands that are gone from the cluster of `server`. */
  async removeGone(server: Server): Promise<void> {
    const stage = this.#stage;
    const operator = this.#operator;
    for (const gone of stage.servers) {
      const { name } = gone;
      const config = operator.configOf(server);
      const isRegistered = stage.clusterOf(server).some((peer) => peer.hasRegistered(name));
      if (!gone.isGone || !config || !(isRegistered || config.islands.includes(name))) continue;
      if (config.islands.includes(name) && stage.rng.chance(0.4)) {
        gone.isLeaving = true;
        await this.#depart(server, name);
        continue;
      }
      const at = operator.leaderOf(server);
      const isNamed = config.named && config.voters.some((one) => one.backendHash === name);
      if (isNamed) await operator.nameVoters(at, server.name);
      await operator.change(at, `tc remove ${name}`, (islands) =>
        islands.remove({ backendHash: name }),
      );
    }
  }

  #depart(at: Server, backendHash: string): Promise<boolean> {
    return this.#operator.change(at, `tc leave ${backendHash}`, (islands) =>
      islands.depart({ backendHash }),
    );
  }
}
