/** Seeded producers and consumers of queues. */
import type { Rng } from "../rng.ts";
import { paddedSize } from "../thresholds.ts";
import { batchCall, dequeueCall, enqueueCall } from "./calls.ts";
import type { SeenDelivery } from "./delivery.ts";
import { isUncertain } from "./queue-network.ts";
import { type ClientDependencies, callTimeoutMs, Worker } from "./worker.ts";

/** Ids that differ only in case, or begin with one another. */
const groupNames = ["Ann+1@x: é", "ann+1@x: é", "ann+1@x: é/請"];

/** The longest that lockd allows. */
export const dedupeWindowMs = 7 * 86_400_000;

/** Draws the options that a message can have however it is sent. */
export function messageOptions({ scenario, rng }: ClientDependencies, payload: string) {
  const { groups, dedupeShare, extras } = scenario;
  const dedupeKey = rng.chance(0.5) ? `k${rng.below(4)}` : payload;
  return {
    group: groups > 0 && rng.chance(0.6) ? groupNames[rng.below(groups)] : undefined,
    dedupeKey: rng.chance(dedupeShare) ? dedupeKey : undefined,
    dedupeWindowSeconds: dedupeWindowMs / 1000,
    delaySeconds: rng.chance(extras.delayShare) ? rng.pick([1, 3]) : 0,
    maxAttempts: rng.pick([1, 3, 5, 5]),
    priority: rng.chance(extras.priorityShare) ? rng.pick([-1, 5]) : 0,
  };
}

/** Draws the messages of the batch with this name. */
export function batchParts(deps: ClientDependencies, batch: string) {
  return Array.from({ length: 2 + deps.rng.below(3) }, (_, at) => {
    const payload = `${batch}.${at}`;
    const { delaySeconds, dedupeWindowSeconds, ...rest } = messageOptions(deps, payload);
    const times = { delayMs: delaySeconds * 1000, dedupeWindowMs: dedupeWindowSeconds * 1000 };
    return { payload, ...rest, ...times };
  });
}

/** Some payloads are too large for their record: more in a group, whose order they could upset. */
export function payloadBytes(rng: Rng, payload: string, group?: string): Uint8Array {
  const size = paddedSize(rng, group === undefined ? 0.1 : 0.3);
  return Buffer.from(size === 0 ? payload : `${payload}|`.padEnd(size));
}

export class Producer {
  readonly #deps: ClientDependencies;

  constructor(deps: ClientDependencies) {
    this.#deps = deps;
  }

  async run(): Promise<void> {
    const { scenario, scheduler, rng, name } = this.#deps;
    for (let at = 0; at < scenario.messagesEach; at += 1) {
      await scheduler.sleep(rng.between(0, scenario.pauseMs * 2));
      await this.#produce(`${name}.${at}`);
    }
  }

  async #produce(payload: string): Promise<void> {
    const { scenario, network, rng, nodes } = this.#deps;
    const queue = `q${rng.below(scenario.queues)}`;
    const options = { queue, ...messageOptions(this.#deps, payload), ...this.#limits() };
    const call = enqueueCall(options, payload, payloadBytes(rng, payload, options.group));
    let outcome = await network.call(rng.pick(nodes), call, callTimeoutMs);
    const retries = options.dedupeKey === undefined ? 0 : 3;
    for (let retry = 0; retry < retries && isUncertain(outcome); retry += 1) {
      outcome = await network.call(rng.pick(nodes), call, callTimeoutMs);
    }
  }

  /** Draws a message's TTL and delivery limit. */
  #limits(): { ttlSeconds?: number; maxDeliveries?: number } {
    const { scenario, rng } = this.#deps;
    const { ttlShare, limitShare } = scenario.extras;
    return {
      ...(rng.chance(ttlShare) ? { ttlSeconds: rng.pick([1, 2, 4, 8, 20]) } : {}),
      ...(rng.chance(limitShare) ? { maxDeliveries: rng.pick([1, 2, 3]) } : {}),
    };
  }
}

/** Sends batches that share groups and dedupe keys with other producers, and repeats them. */
export class BatchProducer {
  readonly #deps: ClientDependencies;

  constructor(deps: ClientDependencies) {
    this.#deps = deps;
  }

  async run(): Promise<void> {
    const { scenario, scheduler, network, rng, name, nodes } = this.#deps;
    for (let batch = 0; batch < 5; batch += 1) {
      await scheduler.sleep(rng.between(0, scenario.pauseMs * 6));
      const parts = batchParts(this.#deps, `${name}.${batch}`);
      // By mistake, the key may be that of the batch before.
      const key = `${name}.${rng.chance(0.15) ? batch - 1 : batch}`;
      const call = batchCall(`q${rng.below(scenario.queues)}`, `${name}.${batch}`, parts, {
        idempotencyKey: key,
      });
      for (let attempt = 0; attempt < 4; attempt += 1) {
        if (!isUncertain(await network.call(rng.pick(nodes), call, callTimeoutMs))) break;
      }
    }
  }
}

export class Consumer {
  readonly #deps: ClientDependencies;
  readonly #worker: Worker;

  constructor(deps: ClientDependencies) {
    this.#deps = deps;
    this.#worker = new Worker(deps);
  }

  async run(): Promise<void> {
    const { scenario, scheduler, rng, name, nodes } = this.#deps;
    while (this.#worker.calls < scenario.callsEach) {
      await scheduler.sleep(rng.between(0, scenario.pauseMs * 2));
      const ask = {
        waitSeconds: rng.pick([-1, -1, 1, 3, 0]),
        pageSize: rng.pick([1, 1, 3]),
        visibilitySeconds: rng.pick([2, 3, 5, 10]),
        withState: rng.chance(scenario.extras.stateShare),
      };
      const call = dequeueCall(`q${rng.below(scenario.queues)}`, name, ask);
      const timeoutMs = callTimeoutMs + Math.max(0, ask.waitSeconds) * 1000;
      const outcome = await this.#worker.call(rng.pick(nodes), call, timeoutMs);
      if (outcome.kind !== "ok") continue;
      for (const delivery of outcome.response as readonly SeenDelivery[]) {
        await this.#worker.work(delivery);
      }
    }
  }
}
