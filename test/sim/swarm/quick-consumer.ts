/**
 * Always waits for a message, and settles it at once. The other consumers are mostly busy, and so
 * would seldom get a message that is offered too early.
 */
import { dequeueCall, settleCall } from "../queue/calls.ts";
import type { SeenDelivery } from "../queue/delivery.ts";
import type { Actor, ActorDependencies } from "../queue/simulation.ts";
import { callTimeoutMs } from "../queue/worker.ts";

const workMs = 15_000;

export function quickConsumer(deps: ActorDependencies): Actor {
  const { name, scenario, scheduler, network, nodes, rng } = deps;
  const ask = { waitSeconds: 4, pageSize: 1, visibilitySeconds: 3 };
  return {
    async run() {
      while (scheduler.now < scenario.startMs + workMs) {
        const node = rng.pick(nodes);
        const outcome = await network.call(node, dequeueCall("q0", name, ask), callTimeoutMs);
        const [delivery] = outcome.kind === "ok" ? (outcome.response as SeenDelivery[]) : [];
        if (delivery === undefined) await scheduler.sleep(300);
        else {
          const call = rng.chance(0.2)
            ? settleCall("nack", delivery, { intent: "failure", delaySeconds: rng.pick([0, 1]) })
            : settleCall("ack", delivery, {});
          await network.call(node, call, callTimeoutMs);
        }
      }
    },
  };
}
