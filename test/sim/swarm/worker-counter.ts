/** Checks that every node counts the workers that hold messages, whichever node delivered them. */
import type { ServedLockd } from "../../../src/api/lockd.ts";
import { isHeldUntilDecided, type QueuedMessage } from "../../../src/api/observation.ts";
import type { QueueCall } from "../queue/queue-network.ts";
import type { Actor, ActorDependencies } from "../queue/simulation.ts";
import { callTimeoutMs } from "../queue/worker.ts";

export interface CountedWorkers {
  /** The owners that held one delivery both before and after the count. */
  readonly holders: number;
  readonly workers: number;
}

async function count(
  { observation, queues }: ServedLockd,
  queue: string,
  isBehindStore: () => boolean,
): Promise<CountedWorkers> {
  const held = async (): Promise<readonly QueuedMessage[]> => {
    const { messages } = await observation.messages({ queue });
    return messages.filter((one) => one.state === "in_flight" && !isHeldUntilDecided(one));
  };
  const idOf = (one: QueuedMessage): string =>
    `${one.messageId} ${one.attempts} ${one.owner} ${one.notVisibleUntilUnix}`;
  const before = (await held()).map(idOf);
  // A peek can show the only message before the node has heard that its write has succeeded.
  const mayLackQueue = isBehindStore();
  const [found] = (await queues.list({ queue })).queues;
  if (found === undefined && mayLackQueue) return { holders: 0, workers: 0 };
  const owners = (await held()).filter((one) => before.includes(idOf(one))).map((one) => one.owner);
  return { holders: new Set(owners).size, workers: found?.workers ?? 0 };
}

export function workerCounter(deps: ActorDependencies): Actor {
  const { cluster, scenario, scheduler, network, nodes, rng } = deps;
  // Only the single writer of an exclusive store lists its queues from memory.
  const isBehindStore = () => scenario.exclusive && nodes.some((node) => node.hasUnconfirmedWrite);
  return {
    async run() {
      for (let round = 0; round < 8; round += 1) {
        await scheduler.sleep(rng.between(0, 500));
        const queue = `q${rng.below(scenario.queues)}`;
        const run: QueueCall["run"] = (_queues, _signal, lockd) =>
          count(lockd, queue, isBehindStore);
        const call: QueueCall = { verb: "read", about: { what: "workers" }, run };
        const outcome = await network.call(rng.pick(nodes), call, callTimeoutMs);
        if (outcome.kind !== "ok") continue;
        const { holders, workers } = outcome.response as CountedWorkers;
        if (workers >= holders) continue;
        cluster.violate("P15 reads", `a node counts ${workers} of ${holders} busy workers`);
      }
    },
  };
}
