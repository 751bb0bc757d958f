/** The seeded bugs in hand-over, in the order of waiters, and in giving up. */
import { Engine } from "../../../src/engine/engine.ts";
import { type Waiter, WaitQueues } from "../../../src/engine/keys/leases/wait-queues.ts";
import { RecentMap } from "../../../src/platform/bytes/recent-map.ts";
import type { Mutant } from "../mutant.ts";
import { replaced } from "../replaced.ts";

export interface WaitingMutant extends Mutant {
  /** The check that must find it. */
  readonly property: string;
}

/** Changes each waiter as it joins its queue. */
function withWaiters(change: (waiter: Waiter, original: Waiter) => void): () => () => void {
  return () =>
    replaced(WaitQueues.prototype, "join", (join) => {
      return function (this: WaitQueues, waiter, seen) {
        change(waiter, { ...waiter });
        join.call(this, waiter, seen);
      };
    });
}

export const waitingMutants: readonly WaitingMutant[] = [
  {
    name: "abandon ends any lease",
    bug: "the idempotency key is not compared",
    property: "W01 exclusion",
    install: () =>
      replaced(Engine.prototype, "abandon", (abandon) => {
        return async function (this: Engine, request, call) {
          const { key = "" } = request;
          const { leaseId = "", txnId, fencingToken } = await this.status({ key });
          if (leaseId !== "") await this.release({ key, leaseId, txnId, fencingToken });
          return abandon.call(this, request, call);
        };
      }),
  },
  {
    name: "a hand-over ignores the registry",
    bug: "a node keeps the key among its own waiters",
    property: "W02 order",
    install: withWaiters((waiter, { handOver }) => {
      waiter.handOver = (freeing) => handOver(freeing, () => 0);
    }),
  },
  {
    name: "a reservation ignores the registry",
    bug: "a free slot is reserved although an older waiter of another node has none",
    property: "W02 order",
    install: withWaiters((waiter, { attempt, slots }) => {
      if (slots !== undefined) waiter.attempt = () => attempt(() => 0);
    }),
  },
  {
    name: "yielding for too long",
    bug: "a waiter that yields looks again only after 5 s, so a dead one delays it",
    property: "W03 delay",
    clock: (clock) => ({
      wallMs: () => clock.wallMs(),
      monotonicMs: () => clock.monotonicMs(),
      schedule: (delayMs, run) => clock.schedule(delayMs === 100 ? 5_000 : delayMs, run),
    }),
  },
  {
    name: "a hand-over is not withdrawn",
    bug: "a waiter that leaves does not know that a lease is being written for it",
    property: "W04 gone",
    install: withWaiters((waiter) => {
      Object.defineProperty(waiter, "isHanded", { get: () => false, set: () => {} });
    }),
  },
  {
    name: "abandon leaves the request waiting",
    bug: "a request whose connection is still open gets the key after it was abandoned",
    property: "W04 gone",
    install: () => {
      const undo = [
        replaced(WaitQueues.prototype, "failAll", () => () => {}),
        replaced(RecentMap.prototype, "set", () => () => false),
      ];
      return () => {
        for (const one of undo) one();
      };
    },
  },
  {
    name: "a repeat is a new waiter",
    bug: "a repeated request queues behind those who wait for its own lease",
    property: "W05 untold",
    install: withWaiters((waiter) => Object.assign(waiter, { keyHash: undefined })),
  },
];
