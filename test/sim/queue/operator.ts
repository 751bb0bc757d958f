/** Seeded operators: they browse dead letters, put them back into their queues, or delete them. */
import { changeCall, letterCall, lettersCall, type SeenLetter } from "./calls.ts";
import { isUncertain, type QueueCall, type QueueOutcome } from "./queue-network.ts";
import { type ClientDependencies, callTimeoutMs } from "./worker.ts";

export class Operator {
  readonly #deps: ClientDependencies;
  #calls = 0;

  constructor(deps: ClientDependencies) {
    this.#deps = deps;
  }

  async run(): Promise<void> {
    const { scenario, scheduler, rng } = this.#deps;
    while (this.#calls < scenario.callsEach) {
      await scheduler.sleep(rng.between(0, scenario.pauseMs * 6));
      const queue = `q${rng.below(scenario.queues)}`;
      if (rng.chance(0.15)) {
        await this.#change(rng.weighted({ redrive: 4, purge: 1 }), queue, undefined);
        continue;
      }
      const listed = await this.#call(lettersCall(queue, undefined));
      if (listed.kind !== "ok") continue;
      const letters = listed.response as readonly SeenLetter[];
      if (letters.length > 0) await this.#treat(queue, letters);
    }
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
