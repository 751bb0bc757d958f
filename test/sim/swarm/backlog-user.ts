/** Keeps delayed messages in a queue, and checks that no node overlooks a message of it. */
import type { QueueListResult } from "../../../src/api/queues.ts";
import { isCancelled } from "../../../src/engine/queues/message.ts";
import { decodeMessage } from "../../../src/engine/queues/message-codec.ts";
import { enqueueCall } from "../queue/calls.ts";
import type { QueueCall } from "../queue/queue-network.ts";
import type { Actor, ActorDependencies } from "../queue/simulation.ts";
import { callTimeoutMs } from "../queue/worker.ts";

const queue = "q0";

export function backlogUser(deps: ActorDependencies): Actor {
  const { name, scheduler, network, nodes, rng } = deps;
  return {
    async run() {
      for (let round = 0; round < 8; round += 1) {
        const call = enqueueCall({ queue, delaySeconds: 8, maxAttempts: 9 }, `${name}.${round}`);
        await network.call(rng.pick(nodes), call, callTimeoutMs);
        await scheduler.sleep(rng.between(0, 1_000));
        await count(deps);
      }
    },
  };
}

async function count({ cluster, scenario, network, nodes, rng }: ActorDependencies): Promise<void> {
  const stored = () => cluster.truth.objects(`m/default/${queue}/`);
  const before = stored();
  const run: QueueCall["run"] = (queues) => queues.list({ queue });
  const call: QueueCall = { verb: "read", about: { what: "backlog" }, run };
  const outcome = await network.call(rng.pick(nodes), call, callTimeoutMs);
  // A sole writer may not know yet that its own write has landed.
  if (outcome.kind !== "ok" || scenario.exclusive) return;
  const tags = new Set(stored().map(({ tag }) => tag));
  const unchanged = before
    .filter(({ tag }) => tags.has(tag))
    .map(({ name, bytes }) => decodeMessage(name, bytes).message)
    .filter((message) => message.staged === undefined && !isCancelled(message));
  const [found] = (outcome.response as QueueListResult).queues;
  const counted = found === undefined ? 0 : found.ready + found.delayed + found.inFlight;
  if (counted >= unchanged.length) return;
  cluster.violate("P11 progress", `a node knows ${counted} of ${unchanged.length} messages`);
}
