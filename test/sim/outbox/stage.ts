/** What the programs of one run share: two stores, the network, the faults and the oracle. */
import type { Forwarder } from "../../../src/features/sql/client/outbox/forwarder.ts";
import { claimRowsMax } from "../../../src/features/sql/client/outbox/outbox-table.ts";
import { byName, type Reply, type StoreName, storeNames } from "../databases/stage.ts";
import { drawFaults, Faults } from "../faults.ts";
import { Links } from "../links.ts";
import { SimNode } from "../node.ts";
import type { Rng } from "../rng.ts";
import { Scheduler } from "../scheduler.ts";
import { StoreTruth } from "../store-truth.ts";
import { Trace } from "../trace.ts";
import { MemoryOutbox } from "./memory-outbox.ts";
import { Oracle } from "./oracle.ts";

/** The product, or a copy of it with a seeded bug. */
export interface OutboxCode {
  readonly Forwarder: typeof Forwarder;
}

/** Probability for each request to the database, or for each response that reaches a program. */
const troubleRates = {
  "sql-request-lost": 0.01,
  "sql-response-lost": 0.01,
  "sql-request-late": 0.01,
  "sql-slow": 0.01,
  "program-killed": 0.004,
  "program-frozen": 0.006,
  "server-crashed": 0.002,
  "database-crashed": 0.001,
} as const;

type Trouble = keyof typeof troubleRates;

export class Stage {
  readonly rng: Rng;
  readonly code: OutboxCode;
  readonly scheduler: Scheduler;
  readonly trace: Trace;
  readonly faults: Faults;
  readonly troubles: Faults<Trouble>;
  readonly links: Links<Reply>;
  readonly stores: Record<StoreName, { truth: StoreTruth; nodes: readonly SimNode[] }>;
  /** The application's table, and later a copy of it. */
  readonly tables: [MemoryOutbox, ...MemoryOutbox[]];
  readonly oracle: Oracle;
  readonly #healed = Promise.withResolvers<void>();
  isHealed = false;

  constructor(rng: Rng, code: OutboxCode, isTraced: boolean) {
    const scheduler = new Scheduler(rng.fork("ties"));
    const trace = new Trace(isTraced);
    // A store's clock that jumps by an hour ends the window in which it recognises a row.
    const kind = { exclusive: rng.chance(0.6), clockFaults: false };
    const damping = rng.pick([0.3, 1]);
    const rates = [...drawFaults(rng.fork("rates"), kind)];
    const damped = rates.map(([fault, rate]) => [fault, rate < 1 ? rate * damping : 1] as const);
    const faults = new Faults(rng.fork("faults"), new Map(damped));
    const troubles = Object.entries(troubleRates).filter(() => rng.chance(0.6));
    this.rng = rng;
    this.code = code;
    this.scheduler = scheduler;
    this.trace = trace;
    this.faults = faults;
    this.troubles = new Faults(rng.fork("troubles"), new Map(troubles as [Trouble, number][]));
    this.links = new Links<Reply>({ scheduler, faults, rng: rng.fork("links") }, { kind: "lost" });
    const common = { scheduler, trace, faults, healed: this.#healed.promise, ...kind };
    this.stores = byName(storeNames, (store, index) => {
      const truth = new StoreTruth();
      const nodes = Array.from({ length: kind.exclusive ? 1 : rng.pick([1, 2]) }, (_, at) => {
        const name = `${store}${at + 1}`;
        const number = index * 2 + at + 1;
        const own = { truth, name, number, rng: rng.fork(name) };
        return new SimNode({ ...common, ...own, mutant: undefined, onPoint() {} });
      });
      return { truth, nodes };
    });
    this.tables = [new MemoryOutbox("shop", scheduler, rng.pick([4, claimRowsMax, claimRowsMax]))];
    this.oracle = new Oracle(scheduler);
  }

  get nodes(): readonly SimNode[] {
    return Object.values(this.stores).flatMap(({ nodes }) => nodes);
  }

  note(text: string): void {
    this.trace.note(this.scheduler.now, text);
  }

  heal(): void {
    this.note("the faults stop");
    this.isHealed = true;
    this.troubles.stop();
    this.#healed.resolve();
  }
}
