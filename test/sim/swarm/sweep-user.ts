/** Sweeps far more often than nodes do, so that sweeps meet the other clients' calls. */
import type { QueueCall } from "../queue/queue-network.ts";
import type { Actor, ActorDependencies } from "../queue/simulation.ts";
import { callTimeoutMs } from "../queue/worker.ts";

export function sweepUser({ scenario, scheduler, network, nodes, rng }: ActorDependencies): Actor {
  return {
    async run() {
      for (let round = 0; round < 5; round += 1) {
        await scheduler.sleep(rng.between(0, 5_000));
        const node = rng.pick(nodes);
        const isShared = !scenario.exclusive && rng.chance(0.3);
        const opsMax = rng.pick([5, 100]);
        const run: QueueCall["run"] = async (_queues, signal) =>
          isShared
            ? { dueInMs: await node.engine.takeSweepTurn(signal) }
            : node.engine.sweep({ opsMax, signal });
        await network.call(node, { verb: "sweep", about: { isShared }, run }, callTimeoutMs);
      }
    },
  };
}
