/** What one run of a scenario works with: the cluster, who plays which role, and patient calls. */
import assert from "node:assert/strict";
import { LockdApiError, LockdTransportError } from "../../src/api/errors.ts";
import { systemRandom } from "../../src/platform/random.ts";
import type { Cluster, Island, Leader } from "./harness/cluster.ts";
import type { Server } from "./harness/server.ts";
import type { Topology } from "./topologies.ts";

/** The machine was too busy to set up the situation, so the scenario has to start again. */
export class Disturbed extends Error {}

/** Codes that tell the caller to repeat the call. */
const temporaryCodes = new Set([
  "node_passive",
  "shutdown_draining",
  "tc_not_leader",
  "tc_unavailable",
  "txn_fanout_failed",
]);

const random = systemRandom();

export const hasOwner = ({ servers }: Island): boolean =>
  servers.some(({ state }) => state === "running");

export const isDurable = ({ store }: Pick<Island, "store">): boolean => store !== "memory";

export class Stage {
  readonly cluster: Cluster;
  readonly topology: Topology;
  readonly clusterId: string;
  /** The leader at the start. Its store is durable if any is. */
  readonly leader: Leader;
  /** Another island, durable if any is. */
  readonly follower: Island;
  /** The ids from `newId`; no island may have a record of them at the end. */
  readonly txnIds = new Set<string>();

  static async on(cluster: Cluster, topology: Topology, leading?: Island): Promise<Stage> {
    const durable = cluster.islands.find(isDurable);
    let leader = await (leading === undefined ? cluster.leader() : cluster.elect(leading));
    if (durable !== undefined && !isDurable(leader.island)) leader = await cluster.elect(durable);
    const clusterId = await cluster.until("the cluster's id", async () => {
      return (await leader.island.lockd.islands.status({})).config?.clusterId ?? false;
    });
    return new Stage(cluster, topology, leader, clusterId);
  }

  private constructor(cluster: Cluster, topology: Topology, leader: Leader, clusterId: string) {
    this.cluster = cluster;
    this.topology = topology;
    this.leader = leader;
    this.clusterId = clusterId;
    // The next island in turn, so that each kind of store gets this role as the leader changes.
    const at = cluster.islands.indexOf(leader.island);
    const others = [...cluster.islands.slice(at + 1), ...cluster.islands.slice(0, at)];
    const follower = others.find(isDurable) ?? others[0];
    assert(follower !== undefined, "a topology has two islands at least");
    this.follower = follower;
  }

  /** All islands but the leader's. */
  get others(): readonly Island[] {
    return this.cluster.islands.filter((island) => island !== this.leader.island);
  }

  /** The islands whose data outlives the leader's process. */
  get lasting(): readonly Island[] {
    return isDurable(this.leader.island) ? this.cluster.islands : this.others;
  }

  /** For a transaction, or as the name of a key or queue. */
  newId(): string {
    const id = random.xid();
    this.txnIds.add(id);
    return id;
  }

  /** True if these islands, together with the witness, are a majority of the voters. */
  isMajority(islands: readonly Island[]): boolean {
    const witnesses = this.topology.witness === undefined ? 0 : 1;
    return 2 * (islands.length + witnesses) > this.cluster.islands.length + witnesses;
  }

  /** Repeats a call while it fails with a temporary error, as a client should. */
  async repeat<T>(call: () => Promise<T>, finalCode?: string): Promise<T> {
    const settle = (error: unknown) => {
      const isTemporary =
        error instanceof LockdTransportError ||
        (error instanceof LockdApiError && temporaryCodes.has(error.code));
      if (isTemporary && error.code !== finalCode) throw error;
      return { error };
    };
    const result = await this.cluster.until(`a response to ${call}`, () =>
      call().then((value) => ({ value }), settle),
    );
    if ("error" in result) throw result.error;
    return result.value;
  }

  /** The call must fail with this code; until then it may fail with temporary errors. */
  async refusal(code: string, call: () => Promise<unknown>): Promise<LockdApiError> {
    const result = await this.repeat(call, code).catch((error: unknown) => error);
    if (result instanceof LockdApiError && result.code === code) return result;
    if (result instanceof Error) throw new Error(`expected ${code} of ${call}`, { cause: result });
    throw new Error(`expected ${code} of ${call}, but got ${JSON.stringify(result)}`);
  }

  /** Runs checks that hold only as long as the first leader keeps its term. */
  async whileLeading<T>(checks: () => Promise<T>): Promise<T> {
    try {
      return await checks();
    } catch (cause) {
      if (await this.isLeading()) throw cause;
      throw new Disturbed("the leader changed without a fault", { cause });
    }
  }

  async isLeading(): Promise<boolean> {
    const { server, term } = this.leader;
    const now = await server.lockd.cluster.leader({});
    return now.leaderEndpoint === server.url && now.term === term;
  }

  /** Waits for a leader after the first one, which must have a higher term. */
  async nextLeader(among?: readonly Server[]): Promise<Leader> {
    const next = await this.cluster.leader(among);
    assert(next.term > this.leader.term, `term ${next.term} follows term ${this.leader.term}`);
    return next;
  }

  /** Starts the island's first server if no standby is there to take over. */
  revive(island: Island): void {
    if (isDurable(island) && !hasOwner(island)) island.servers[0]?.start();
  }

  /** Waits until every island has finished this stage's transactions, and none with an alarm. */
  async untilFinished(): Promise<void> {
    for (const { name, lockd } of this.cluster.islands.filter(hasOwner)) {
      await this.cluster.until(`${name} to finish its transactions`, async () => {
        const { transactions } = await lockd.transactions.list({ limit: 1_000 });
        const left = transactions.filter(({ txnId }) => this.txnIds.has(txnId));
        assert.deepEqual(left, []);
      });
    }
    const alarm = /"msg":"txn\.(?:heuristic|abandoned)".*?"txn_id":"(\w+)".*/g;
    for (const server of this.cluster.servers) {
      for (const [line, txnId = ""] of server.log().matchAll(alarm)) {
        assert(!this.txnIds.has(txnId), `${server.name} logs ${line}`);
      }
    }
  }
}

export async function killAll(servers: readonly Server[]): Promise<void> {
  await Promise.all(servers.map((server) => server.kill()));
}
