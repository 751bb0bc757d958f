/** Takes messages, some in a transaction, and nacks them as unseen or as permanent failures. */

import { isDeepStrictEqual } from "node:util";
import type { Message } from "../../../src/engine/queues/message.ts";
import { Caller } from "../caller.ts";
import { dequeueCall, settleCall } from "../queue/calls.ts";
import type { Evidence, Report } from "../queue/checks.ts";
import type { SeenDelivery } from "../queue/delivery.ts";
import type { Actor, ActorDependencies } from "../queue/simulation.ts";
import { callTimeoutMs } from "../queue/worker.ts";
import { epochMs } from "../sim-clock.ts";

export class Nacker implements Actor {
  readonly #deps: ActorDependencies;
  readonly #intent: "unseen" | "permanent";
  /** The deliveries whose nack has succeeded. */
  readonly #nacked: SeenDelivery[] = [];

  constructor(deps: ActorDependencies, intent: "unseen" | "permanent") {
    this.#deps = deps;
    this.#intent = intent;
  }

  async run(): Promise<void> {
    const { scenario, network, rng, name, nodes } = this.#deps;
    // Few messages may die, because the other features need them too.
    const rounds = this.#intent === "unseen" ? 8 : 3;
    const caller = new Caller({ ...this.#deps, rounds, pauseMs: scenario.pauseMs * 3 });
    await caller.rounds(async () => {
      const withState = rng.chance(scenario.extras.stateShare);
      const txn = !withState && rng.chance(0.3) ? { txnId: caller.nextTxnId() } : {};
      const ask = { waitSeconds: 1, pageSize: 1, visibilitySeconds: 3, withState, ...txn };
      const taken = await network.call(
        rng.pick(nodes),
        dequeueCall("q0", name, ask),
        callTimeoutMs,
      );
      const [delivery] = taken.kind === "ok" ? (taken.response as SeenDelivery[]) : [];
      if (delivery === undefined) return;
      const nack = settleCall("nack", delivery, { intent: this.#intent });
      const { kind } = await network.call(rng.pick(nodes), nack, callTimeoutMs);
      if (kind === "ok") this.#nacked.push(delivery);
    });
  }

  check({ ledger, clockFaults }: Evidence, report: Report): void {
    for (const { messageId, leaseId, fencingToken } of this.#nacked) {
      const leases = ledger.leases.filter((one) => one.messageId === messageId);
      const at = leases.findIndex(({ message }) => message.lease?.id === leaseId);
      const own = leases[at];
      const next = leases[at + 1];
      if (own === undefined || next?.before === undefined) continue;
      // With a wrong clock, another process may end the lease while the nack rolls back.
      if (clockFaults || ledger.isRestoredBetween(0, next.atMs)) continue;
      // The lease may have expired while the rollback was under way.
      const isLate = epochMs + next.atMs >= own.message.notVisibleUntilMs;
      if (isLate && own.message.lease?.explicit === true) continue;
      // A replace gives the message a new count and a new place.
      if (own.payload !== next.payload) continue;
      const isRedriven = ledger.deaths.some(
        (death) => death.messageId === messageId && death.letter.fencingToken === fencingToken,
      );
      if (this.#intent === "permanent") {
        if (!isRedriven) report("P08 permanent", messageId, "was leased after a permanent failure");
      } else if (own.before && !isDeepStrictEqual(placeOf(own.before), placeOf(next.before))) {
        report("P08 unseen", messageId, `lost its count or its place with token ${fencingToken}`);
      }
    }
  }
}

function placeOf({ attempts, failureAttempts, notVisibleUntilMs, lastError }: Message): unknown {
  return { attempts, failureAttempts, notVisibleUntilMs, lastError };
}
