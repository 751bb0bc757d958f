/** Seeded operators: they browse dead letters, put them back into their queues, or delete them. */
import type { DeadLetterChange } from "../../../src/api/queues.ts";
import {
  changeCall,
  dequeueCall,
  enqueueCall,
  letterCall,
  lettersCall,
  redrivePageCall,
  type SeenLetter,
  settleCall,
} from "./calls.ts";
import { payloadBytes } from "./clients.ts";
import type { SeenDelivery } from "./delivery.ts";
import { isUncertain, type QueueCall, type QueueOutcome } from "./queue-network.ts";
import { type ClientDependencies, callTimeoutMs } from "./worker.ts";

/** The operators' own queue, where nobody acks until the end. Elsewhere whole groups seldom die. */
export const failingQueue = "failing";

export class Operator {
  readonly #deps: ClientDependencies;
  #calls = 0;

  constructor(deps: ClientDependencies) {
    this.#deps = deps;
  }

  async run(): Promise<void> {
    const { scenario, scheduler, rng } = this.#deps;
    if (rng.chance(0.5)) await this.#failAndRedriveGroup();
    const callsMax = this.#calls + scenario.callsEach;
    while (this.#calls < callsMax) {
      await scheduler.sleep(rng.between(0, scenario.pauseMs * 6));
      const queue = `q${rng.below(scenario.queues)}`;
      if (rng.chance(0.15)) {
        if (rng.chance(0.8)) await this.#redriveAll(queue);
        else await this.#change("purge", queue, undefined);
        continue;
      }
      const listed = await this.#call(lettersCall(queue, undefined));
      if (listed.kind !== "ok") continue;
      const letters = listed.response as readonly SeenLetter[];
      if (letters.length > 0) await this.#treat(queue, letters);
    }
  }

  async #failAndRedriveGroup(): Promise<void> {
    const { name, rng } = this.#deps;
    const request = { queue: failingQueue, group: name, maxAttempts: 1 };
    for (let at = 0; at < 4; at += 1) {
      const payload = `${name}.${at}`;
      await this.#call(enqueueCall(request, payload, payloadBytes(rng, payload, name)));
    }
    await this.#failJobs(4);
    await Promise.all([this.#redriveAll(failingQueue), this.#failJobs(3)]);
  }

  async #failJobs(count: number): Promise<void> {
    const ask = { waitSeconds: 1, pageSize: 1, visibilitySeconds: 3 };
    for (let at = 0; at < count; at += 1) {
      const taken = await this.#call(dequeueCall(failingQueue, this.#deps.name, ask));
      for (const delivery of taken.kind === "ok" ? (taken.response as SeenDelivery[]) : []) {
        await this.#call(settleCall("nack", delivery, { intent: "failure" }));
      }
    }
  }

  /** It pauses between the pages, so that a redriven message has time to die again. */
  async #redriveAll(queue: string): Promise<void> {
    const { name, scenario, scheduler, rng } = this.#deps;
    const walk = `${name}.${this.#calls}`;
    const limit = rng.pick([1, 2, 1_000, 1_000]);
    let cursor: string | undefined;
    do {
      const outcome = await this.#call(redrivePageCall(walk, { queue, limit, cursor }));
      if (outcome.kind !== "ok") return;
      ({ cursor } = outcome.response as DeadLetterChange);
      await scheduler.sleep(rng.between(0, scenario.pauseMs * 6));
    } while (cursor !== undefined);
  }

  async #treat(queue: string, letters: readonly SeenLetter[]): Promise<void> {
    const { rng } = this.#deps;
    const { messageId } = rng.pick(letters);
    const what = rng.weighted({ look: 1, redrive: 4, purge: 2, both: 3 });
    if (what === "look") await this.#call(letterCall(queue, messageId));
    else if (what !== "both") await this.#change(what, queue, messageId);
    else {
      // Two operators acting concurrently.
      const other = rng.pick(["redrive", "purge"] as const);
      await Promise.all([
        this.#change("redrive", queue, messageId),
        this.#change(other, queue, messageId),
      ]);
    }
  }

  /** Retries after an unknown outcome. */
  async #change(
    verb: "redrive" | "purge",
    queue: string,
    letterId: string | undefined,
  ): Promise<void> {
    const call = changeCall(verb, queue, letterId);
    let outcome = await this.#call(call);
    for (let retry = 0; retry < 2 && isUncertain(outcome); retry += 1) {
      outcome = await this.#call(call);
    }
  }

  #call(call: QueueCall): Promise<QueueOutcome> {
    const { network, rng, nodes } = this.#deps;
    this.#calls += 1;
    return network.call(rng.pick(nodes), call, callTimeoutMs);
  }
}
