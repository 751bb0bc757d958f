/**
 * Cancels by a unique key while enqueues replace its message. `queue/departures.ts` reports a
 * running message that goes although no response names it.
 */
import type { EnqueueResult } from "../../../src/api/queues.ts";
import type { Evidence, Report } from "../queue/checks.ts";
import { messageOptions, payloadBytes } from "../queue/clients.ts";
import { isUncertain, type QueueCall, type QueueOperation } from "../queue/queue-network.ts";
import type { Actor, ActorDependencies } from "../queue/simulation.ts";
import { callTimeoutMs } from "../queue/worker.ts";

const queue = "q0";
const unique = "to be cancelled";

export class KeyCanceller implements Actor {
  readonly #deps: ActorDependencies;

  constructor(deps: ActorDependencies) {
    this.#deps = deps;
  }

  async run(): Promise<void> {
    const about = { queue, unique };
    await Promise.all([
      this.#repeat(12, 1, (round) => this.#enqueue(round)),
      this.#repeat(5, 3, () => ({ verb: "cancel", about, run: (queues) => queues.cancel(about) })),
    ]);
  }

  /** No job that had the key before a cancel starts after it, whether that found one or not. */
  check({ history, ledger, clockFaults }: Evidence, report: Report): void {
    // A dead letter does not hold its key, and may be redriven.
    const mayReturn = (id: string) => ledger.deaths.some(({ messageId }) => messageId === id);
    const calls = history.operations.filter(({ about }) => about.unique === unique);
    for (const cancel of clockFaults ? [] : calls.filter(isCompleteCancel)) {
      for (const { verb, outcome, returnedAt } of calls) {
        if (verb !== "unique" || outcome?.kind !== "ok" || returnedAt > cancel.invokedAt) continue;
        const { messageId } = outcome.response as EnqueueResult;
        const isLate = ledger.leases.some(
          (one) => one.messageId === messageId && one.atMs > cancel.returnedMs,
        );
        if (!isLate || mayReturn(messageId)) continue;
        report("P08 cancel", messageId, `leased after cancel ${cancel.id} of its key`);
      }
    }
  }

  #enqueue(round: number): QueueCall {
    const { rng, name } = this.#deps;
    const payload = `${name}.${round}`;
    const { group, priority, delaySeconds } = messageOptions(this.#deps, payload);
    const options = { unique, replace: true, group, priority, delaySeconds, maxAttempts: 1_000 };
    const bytes = payloadBytes(rng, payload);
    const run: QueueCall["run"] = (queues) => queues.enqueue({ queue, ...options }, bytes);
    return { verb: "unique", about: { payload, unique }, run };
  }

  async #repeat(
    rounds: number,
    pausesMax: number,
    callOf: (round: number) => QueueCall,
  ): Promise<void> {
    const { scenario, scheduler, network, rng, nodes } = this.#deps;
    for (let round = 0; round < rounds; round += 1) {
      await scheduler.sleep(rng.between(0, scenario.pauseMs * pausesMax));
      await network.call(rng.pick(nodes), callOf(round), callTimeoutMs);
    }
  }
}

function isCompleteCancel({ verb, outcome }: QueueOperation): boolean {
  if (verb !== "cancel" || isUncertain(outcome)) return false;
  return outcome?.kind === "failed" ? outcome.code === "message_not_found" : outcome?.kind === "ok";
}
