/** A seeded operator who pauses and limits queues, and cancels and purges messages; its checks. */
import type { ConfigureRequest } from "../../../src/api/queues.ts";
import type { Evidence, Report } from "./checks.ts";
import { textOf } from "./history.ts";
import { isUncertain, type QueueCall, type QueueOperation } from "./queue-network.ts";
import { type ClientDependencies, callTimeoutMs } from "./worker.ts";

const rounds = 5;
const perSecond = 2;

export function configureCall(request: ConfigureRequest): QueueCall {
  return { verb: "configure", about: { ...request }, run: (queues) => queues.configure(request) };
}

export class Controller {
  readonly #deps: ClientDependencies;

  constructor(deps: ClientDependencies) {
    this.#deps = deps;
  }

  async run(): Promise<void> {
    const { scenario, scheduler, rng } = this.#deps;
    for (let round = 0; round < rounds; round += 1) {
      await scheduler.sleep(rng.between(0, scenario.pauseMs * 4));
      const queue = `q${rng.below(scenario.queues)}`;
      const what = rng.weighted({ pause: 2, rate: 2, cancel: 5, purge: 1 });
      if (what === "cancel") await this.#cancelSome(queue);
      else if (what === "purge") {
        const run: QueueCall["run"] = (queues) => queues.purgeMessages({ queue });
        await this.#call({ verb: "purgeMessages", about: { queue }, run });
      } else {
        const change = what === "pause" ? { paused: true } : { rate: `${perSecond}/s` };
        await this.#call(configureCall({ queue, ...change }));
        await scheduler.sleep(rng.between(0, 3_000));
        await this.#call(configureCall({ queue, paused: false, rate: "none" }));
      }
    }
  }

  async #cancelSome(queue: string): Promise<void> {
    const peek: QueueCall["run"] = async (_queues, _signal, { observation }) =>
      (await observation.messages({ queue })).messages.map(({ messageId }) => messageId);
    const listed = await this.#call({ verb: "peek", about: { queue }, run: peek });
    for (const messageId of listed.kind === "ok" ? (listed.response as string[]) : []) {
      if (!this.#deps.rng.chance(0.3)) continue;
      const about = { queue, messageId };
      await this.#call({ verb: "cancel", about, run: (queues) => queues.cancel(about) });
    }
  }

  #call(call: QueueCall) {
    const { network, rng, nodes } = this.#deps;
    return network.call(rng.pick(nodes), call, callTimeoutMs);
  }
}

export function checkControls(evidence: Evidence, report: Report): void {
  const { operations, handed } = evidence.history;
  // A stream hands out what it has leased earlier.
  const taken = [...handed.values()].flat().filter((one) => !("window" in one.operation.about));
  for (const call of operations) {
    if (call.outcome?.kind !== "ok") continue;
    const { queue = "", messageId, paused, rate } = call.about as Record<string, string | boolean>;
    const later = taken.filter(
      (one) => one.queue === queue && one.operation.invokedAt > call.returnedAt,
    );
    if (call.verb === "cancel" && later.some((one) => one.messageId === messageId)) {
      report("P08 cancel", String(messageId), `delivered after cancel ${call.id}`);
    }
    if (call.verb !== "configure" || paused === false || evidence.clockFaults) continue;
    const endAt = liftedAt(operations, call);
    const during = later.filter(({ operation }) => operation.returnedAt < endAt);
    const spanMs = Math.max(...during.map((one) => one.operation.returnedMs)) - call.returnedMs;
    const allowed = rate === undefined ? 0 : perSecond * (Math.floor(spanMs / 1000) + 1);
    if (during.length === 0 || during.length <= allowed) continue;
    report("P08 held back", String(queue), `${during.length} deliveries despite op ${call.id}`);
  }
}

/** From when a call may have lifted the pause or rate that `set` has set. */
function liftedAt(operations: readonly QueueOperation[], set: QueueOperation): number {
  const lifts = operations.filter(
    (one) =>
      one.about.paused === false &&
      textOf(one, "queue") === textOf(set, "queue") &&
      (one.returnedAt > set.invokedAt || isUncertain(one.outcome)),
  );
  return Math.min(...lifts.map(({ invokedAt }) => invokedAt));
}
