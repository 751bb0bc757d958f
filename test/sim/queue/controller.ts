/** A seeded operator who pauses and limits queues, and cancels and purges messages; its checks. */
import type { ConfigureRequest } from "../../../src/api/queues.ts";
import { allPages } from "./calls.ts";
import type { Evidence, Report } from "./checks.ts";
import { cancelledIds, textOf } from "./history.ts";
import type { Written } from "./ledger.ts";
import { isUncertain, type QueueCall, type QueueOperation } from "./queue-network.ts";
import { type ClientDependencies, callTimeoutMs } from "./worker.ts";

const perSecond = 2;
/** By this much a delivery under a rate may follow a late one too soon. */
const rateSlackMs = 25;

export function configureCall(request: ConfigureRequest): QueueCall {
  return { verb: "configure", about: { ...request }, run: (queues) => queues.configure(request) };
}

type Control = "pause" | "rate" | "cancel" | "purge";

export class Controller {
  readonly #deps: ClientDependencies;
  readonly #only: Control | undefined;

  constructor(deps: ClientDependencies, only?: Control) {
    this.#deps = deps;
    this.#only = only;
  }

  async run(): Promise<void> {
    const { scenario, scheduler, rng } = this.#deps;
    const rounds = this.#only === undefined ? 5 : 3;
    for (let round = 0; round < rounds; round += 1) {
      await scheduler.sleep(rng.between(0, scenario.pauseMs * 4));
      const queue = `q${rng.below(scenario.queues)}`;
      const what = this.#only ?? rng.weighted({ pause: 2, rate: 2, cancel: 5, purge: 1 });
      if (what === "cancel") await this.#cancelSome(queue);
      else if (what === "purge") {
        const run: QueueCall["run"] = async (queues) => {
          const pages = await allPages((cursor) => queues.purgeMessages({ queue, cursor }));
          return { purged: pages.reduce((sum, page) => sum + page.purged, 0) };
        };
        await this.#call({ verb: "purgeMessages", about: { queue }, run });
      } else {
        const change = what === "pause" ? { paused: true } : { rate: `${perSecond}/s` };
        await this.#call(configureCall({ queue, ...change }));
        await scheduler.sleep(rng.between(0, 3_000));
        const lift = what === "pause" ? { paused: false } : { rate: "none" };
        await this.#call(configureCall({ queue, ...lift }));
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

/** The time in which a pause or a rate was certainly in force, and the leases written in it. */
export interface Restriction {
  readonly call: QueueOperation;
  readonly queue: string;
  readonly untilMs: number;
  readonly leases: readonly Written[];
}

export function restrictions(evidence: Evidence, field: "paused" | "rate"): readonly Restriction[] {
  const { history, ledger } = evidence;
  const calls = history.operations.filter(
    ({ verb, about }) => verb === "configure" && field in about,
  );
  const isLift = ({ about }: QueueOperation): boolean =>
    about[field] === false || about[field] === "none";
  return calls.flatMap((call) => {
    if (isLift(call) || call.outcome?.kind !== "ok") return [];
    const queue = textOf(call, "queue") ?? "";
    const lifts = calls.filter(
      (one) =>
        isLift(one) &&
        one.about.queue === queue &&
        (one.returnedAt > call.invokedAt || isUncertain(one.outcome)),
    );
    const untilMs = Math.min(...lifts.map(({ invokedMs }) => invokedMs));
    const leases = ledger.leases.filter(
      (one) => one.queue === queue && call.returnedMs < one.atMs && one.atMs < untilMs,
    );
    return [{ call, queue, untilMs, leases }];
  });
}

export function checkControls(evidence: Evidence, report: Report): void {
  const { history, ledger, clockFaults } = evidence;
  for (const cancel of history.operations) {
    if (cancel.verb !== "cancel" || cancel.outcome?.kind !== "ok") continue;
    for (const id of cancelledIds(cancel)) {
      const isLate = ({ messageId, atMs }: Written) => messageId === id && atMs > cancel.returnedMs;
      if (ledger.leases.some(isLate)) report("P08 cancel", id, `leased after cancel ${cancel.id}`);
    }
  }
  for (const { call, queue, leases } of restrictions(evidence, "paused")) {
    for (const { messageId, atMs } of leases) {
      report("P08 pause", queue, `${messageId} leased at ${atMs.toFixed(1)} despite op ${call.id}`);
    }
  }
  for (const { call, queue, leases } of clockFaults ? [] : restrictions(evidence, "rate")) {
    // The write of the first lease may have been slow, so only those after it are counted.
    const isTooFast = leases.some((first, at) =>
      leases.slice(at + 2).some(({ atMs }, between) => {
        const leastMs = ((between + 1) * 1000) / perSecond - rateSlackMs;
        return atMs - first.atMs < leastMs;
      }),
    );
    if (!isTooFast) continue;
    const times = leases.map(({ atMs }) => atMs.toFixed(0)).join(", ");
    report("P08 rate", queue, `leases at ${times} despite op ${call.id}`);
  }
}
