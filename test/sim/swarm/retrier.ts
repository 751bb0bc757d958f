/**
 * Fails or defers a message with a delay, and then ends delays: that one, or all after a failure.
 * `queue/lease-checks.ts` reports a message that is delivered early without such a call.
 */
import { isDeepStrictEqual } from "node:util";
import {
  isExhausted,
  isQueued,
  type Message,
  messagePrefix,
} from "../../../src/engine/queues/message.ts";
import { decodeMessage } from "../../../src/engine/queues/message-codec.ts";
import { allPages, dequeueCall, settleCall } from "../queue/calls.ts";
import type { SeenDelivery } from "../queue/delivery.ts";
import type { QueueCall, QueueOutcome } from "../queue/queue-network.ts";
import type { Actor, ActorDependencies } from "../queue/simulation.ts";
import { callTimeoutMs } from "../queue/worker.ts";
import { epochMs } from "../sim-clock.ts";

const queue = "q0";

export class Retrier implements Actor {
  readonly #deps: ActorDependencies;

  constructor(deps: ActorDependencies) {
    this.#deps = deps;
  }

  async run(): Promise<void> {
    const { scenario, scheduler, rng, name } = this.#deps;
    for (let round = 0; round < 5; round += 1) {
      await scheduler.sleep(rng.between(0, scenario.pauseMs * 3));
      const ask = { waitSeconds: 1, pageSize: 1, visibilitySeconds: 3, withState: false };
      const taken = await this.#call(dequeueCall(queue, name, ask));
      const [delivery] = taken.kind === "ok" ? (taken.response as SeenDelivery[]) : [];
      if (delivery !== undefined) await this.#nackAndRetry(delivery);
    }
  }

  async #nackAndRetry(delivery: SeenDelivery): Promise<void> {
    const { scenario, scheduler, rng, cluster } = this.#deps;
    const { messageId, fencingToken } = delivery;
    const intent = rng.chance(0.7) ? "failure" : "defer";
    const nacked = await this.#call(settleCall("nack", delivery, { intent, delaySeconds: 3 }));
    const before = this.#stored(messageId);
    const all = rng.chance(0.5);
    const about = all ? { queue, all } : { queue, messageId };
    const retried = await this.#call({
      verb: "retry",
      about,
      run: async (queues) => {
        const pages = await allPages((cursor) => queues.retry({ ...about, cursor }));
        return { retried: pages.reduce((sum, page) => sum + page.retried, 0) };
      },
    });
    const after = this.#stored(messageId);
    if (nacked.kind !== "ok" || retried.kind !== "ok" || scenario.clockFaults) return;
    // It may have been delivered, replaced or cancelled meanwhile.
    if (!isQueued(before) || !isQueued(after) || after.fencingToken !== fencingToken) return;
    const isChosen = !all || (intent === "failure" && !isExhausted(after));
    if (isChosen && after.notVisibleUntilMs > epochMs + scheduler.now) {
      cluster.violate("P08 retry", `${messageId} is still delayed`);
    }
    if (!isDeepStrictEqual(historyOf(before), historyOf(after))) {
      cluster.violate("P08 retry", `${messageId} has lost its counts or its last error`);
    }
  }

  #stored(messageId: string): Message | undefined {
    const name = `${messagePrefix}default/${queue}/${messageId}`;
    const stored = this.#deps.cluster.truth.durable.get(name);
    return stored && decodeMessage(name, stored.bytes).message;
  }

  #call(call: QueueCall): Promise<QueueOutcome> {
    const { network, rng, nodes } = this.#deps;
    return network.call(rng.pick(nodes), call, callTimeoutMs);
  }
}

function historyOf({ attempts, failureAttempts, lastError }: Message): unknown {
  return { attempts, failureAttempts, lastError };
}
