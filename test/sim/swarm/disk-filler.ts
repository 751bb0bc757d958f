/** Leaves the store only its reserve for a while, and checks what was refused meanwhile. */
import { outcomeCodec, outcomePrefix } from "../../../src/engine/queues/kept-outcomes.ts";
import { deadLetterPrefix, messagePrefix } from "../../../src/engine/queues/message.ts";
import { jobError } from "../queue/calls.ts";
import type { Evidence, Report } from "../queue/checks.ts";
import type { QueueVerb } from "../queue/queue-network.ts";
import type { Actor, ActorDependencies } from "../queue/simulation.ts";

/** The calls that must work on the reserve. */
const neverRefused: ReadonlySet<QueueVerb> = new Set([
  ...(["dequeue", "subscribe", "ack", "nack", "extend", "decide", "retry"] as const),
  ...(["purge", "purgeMessages", "purgeOutcomes", "cancel", "configure", "sweep"] as const),
]);

export class DiskFiller implements Actor {
  readonly #deps: ActorDependencies;
  /** The messages that were stored although only the reserve was left. */
  readonly #admitted: string[] = [];
  /** The records that then got a result, a last error or the outcome of a cancel. */
  readonly #grown: string[] = [];
  #shortSinceMs: number | undefined;

  constructor(deps: ActorDependencies) {
    this.#deps = deps;
    const { truth } = deps.cluster;
    truth.watch((name, object, isRestored) => {
      const isNew = object !== undefined && !truth.durable.has(name) && !isRestored;
      if (isNew && this.#isSettled() && name.startsWith(messagePrefix)) this.#admitted.push(name);
      if (object === undefined || isRestored || !this.#isSettled()) return;
      if (hasOptionalData(name, object.bytes) && !this.#hadError(name)) this.#grown.push(name);
    });
  }

  /** An error that is stored may stay, and move between a message and its dead letter. */
  #hadError(name: string): boolean {
    const { durable } = this.#deps.cluster.truth;
    return [messagePrefix, deadLetterPrefix].some((prefix) => {
      const before = durable.get(prefix + name.slice(prefix.length));
      return before !== undefined && Buffer.from(before.bytes).includes(jobError);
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

  check({ history, ledger }: Evidence, report: Report): void {
    const { rates } = this.#deps.scenario;
    // That fault refuses any write.
    for (const { verb, outcome, id } of rates.has("store-full") ? [] : history.operations) {
      const isRefused = outcome?.kind === "failed" && outcome.code === "store_full";
      if (isRefused && neverRefused.has(verb))
        report("P08 reserve", `${verb} ${id}`, "was refused");
    }
    for (const name of rates.size > 0 ? [] : this.#grown) {
      report("P08 reserve", name, "has taken data that it could do without");
    }
    // A redrive and a schedule create messages too, and may do so on the reserve.
    const mayCreate = history.operations.some(
      ({ verb }) => verb === "redrive" || verb === "schedule",
    );
    if (rates.size > 0 || mayCreate) return;
    for (const name of this.#admitted) {
      const added = ledger.arrivals.find(({ messageId }) => name.endsWith(messageId));
      // A replace that changes the group stores a new message in the place of the old one.
      const isSwap = ledger.removals.some(
        ({ atMs, message }) => atMs === added?.atMs && message.unique !== undefined,
      );
      if (!isSwap) report("P08 reserve", name, "was stored in the reserve");
    }
  }
}

function hasOptionalData(name: string, bytes: Uint8Array): boolean {
  if (!name.startsWith(outcomePrefix)) return Buffer.from(bytes).includes(jobError);
  const { state, result } = outcomeCodec.decode(name, bytes).value;
  return state === "cancelled" || result !== undefined;
}
