/** Adds and replaces a schedule whose messages go to a queue of the other clients. */
import type { Schedules } from "../../../src/api/schedules.ts";
import { Occurrences, withoutOverlap } from "../queue/occurrences.ts";
import type { QueueCall, QueueOutcome } from "../queue/queue-network.ts";
import type { Actor, ActorDependencies } from "../queue/simulation.ts";
import { callTimeoutMs } from "../queue/worker.ts";
import { epochMs } from "../sim-clock.ts";

const schedule = { name: "minutely", cron: "* * * * *", queue: "q0", maxAttempts: 2 };

const alone = { ...schedule, name: withoutOverlap, noOverlap: true, payload: "tick" };

/** In virtual time. A run with schedules begins just before it, so that all clients meet it. */
export const firstOccurrenceMs = 60_000 - (epochMs % 60_000);

export class ScheduleUser implements Actor {
  readonly #deps: ActorDependencies;
  readonly #occurrences: Occurrences;

  constructor(deps: ActorDependencies) {
    this.#deps = deps;
    this.#occurrences = new Occurrences(deps.cluster, schedule.name);
  }

  async run(): Promise<void> {
    const { scheduler, rng } = this.#deps;
    for (let round = 0; round < 4; round += 1) {
      const payload = rng.pick(["tick", "tick", "tock"]);
      // An add would repair a schedule that has lost its message.
      this.#occurrences.checkStore();
      await this.#call((schedules) => schedules.add({ ...schedule, payload }));
      await this.#call((schedules) => schedules.add(alone).then(() => schedules.run(alone)));
      await scheduler.sleep(rng.between(0, 4_000));
    }
  }

  /** The queue could not be drained otherwise. */
  async finish(): Promise<void> {
    this.#occurrences.checkStore();
    await this.#call((schedules) => schedules.remove(schedule));
    await this.#call((schedules) => schedules.remove(alone));
    this.#occurrences.checkStore();
  }

  #call(call: (schedules: Schedules) => Promise<unknown>): Promise<QueueOutcome> {
    const { network, nodes, rng } = this.#deps;
    const run: QueueCall["run"] = (_queues, _signal, { schedules }) => call(schedules);
    return network.call(rng.pick(nodes), { verb: "schedule", about: {}, run }, callTimeoutMs);
  }
}
