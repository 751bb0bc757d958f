/** Leaves the store only its reserve for a while, and checks what was refused meanwhile. */
import { messagePrefix } from "../../../src/engine/queues/message.ts";
import type { Evidence, Report } from "../queue/checks.ts";
import type { QueueVerb } from "../queue/queue-network.ts";
import type { Actor, ActorDependencies } from "../queue/simulation.ts";

/** The calls that must work on the reserve. */
const neverRefused: ReadonlySet<QueueVerb> = new Set([
  ...(["dequeue", "subscribe", "ack", "nack", "extend", "decide"] as const),
  ...(["purge", "purgeMessages", "cancel", "configure", "sweep"] as const),
]);

export class DiskFiller implements Actor {
  readonly #deps: ActorDependencies;
  /** The messages that were stored although only the reserve was left. */
  readonly #admitted: string[] = [];
  #shortSinceMs: number | undefined;

  constructor(deps: ActorDependencies) {
    this.#deps = deps;
    const { stored } = deps.cluster;
    stored.watch((name, object, isRestored) => {
      const isNew = object !== undefined && !stored.durable.has(name) && !isRestored;
      if (isNew && this.#isSettled() && name.startsWith(messagePrefix)) this.#admitted.push(name);
    });
  }

  /** True once the writes that were admitted before have landed, unless faults delay them. */
  #isSettled(): boolean {
    return this.#shortSinceMs !== undefined && this.#deps.scheduler.now > this.#shortSinceMs + 10;
  }

  async run(): Promise<void> {
    const { scheduler, rng, cluster } = this.#deps;
    for (let round = 0; round < 2; round += 1) {
      await scheduler.sleep(rng.between(100, 1_500));
      cluster.stored.hasOnlyReserve = true;
      this.#shortSinceMs = scheduler.now;
      await scheduler.sleep(rng.between(200, 800));
      cluster.stored.hasOnlyReserve = false;
      this.#shortSinceMs = undefined;
    }
  }

  check({ history }: Evidence, report: Report): void {
    const { rates } = this.#deps.scenario;
    // That fault refuses any write.
    for (const { verb, outcome, id } of rates.has("store-full") ? [] : history.operations) {
      const isRefused = outcome?.kind === "failed" && outcome.code === "store_full";
      if (isRefused && neverRefused.has(verb))
        report("P08 reserve", `${verb} ${id}`, "was refused");
    }
    // A redrive and a schedule create messages too, and may do so on the reserve.
    const mayCreate = history.operations.some(
      ({ verb }) => verb === "redrive" || verb === "schedule",
    );
    if (rates.size > 0 || mayCreate) return;
    for (const name of this.#admitted) report("P08 reserve", name, "was stored in the reserve");
  }
}
