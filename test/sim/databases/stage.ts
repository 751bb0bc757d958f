/** What the programs of one run share: two stores, the databases, the network and the oracle. */
import type { clientOver } from "../../../src/client/client.ts";
import type { startConsumers } from "../../../src/client/consumers/consumer-group.ts";
import type { Engine } from "../../../src/engine/engine.ts";
import type { openDatabase } from "../../../src/features/sql/client/database.ts";
import { MemoryDatabase, type ServerTransaction } from "../../support/memory-database.ts";
import type { Duty } from "../../support/memory-database-pool.ts";
import { drawFaults, Faults } from "../faults.ts";
import { Links } from "../links.ts";
import { SimNode } from "../node.ts";
import type { Rng } from "../rng.ts";
import { Scheduler } from "../scheduler.ts";
import { StoreTruth } from "../store-truth.ts";
import { Trace } from "../trace.ts";
import { Oracle } from "./oracle.ts";
import { drawTroubles, type Trouble, type Troubles } from "./troubles.ts";

/** The product, or a copy of it with a seeded bug. */
export interface DatabaseCode {
  readonly Engine: typeof Engine;
  readonly clientOver: typeof clientOver;
  readonly openDatabase: typeof openDatabase;
  readonly startConsumers: typeof startConsumers;
  readonly neglect?: Neglect | undefined;
}

/** A duty that the adapter of the deciding database, or of each further one, does not fulfil. */
export interface Neglect {
  readonly decider?: Duty;
  readonly further?: Duty;
  /** The commit of a prepared transaction is asynchronous. */
  readonly durableReport?: true;
}

/** What a program opens. One that lacks a store or further database cannot recover it. */
export interface Role {
  readonly decider: DeciderName;
  /** The first is the store of its own transactions. */
  readonly stores: readonly StoreName[];
  readonly further: readonly FurtherName[];
}

/** The faults of a run, and optionally its programs. */
export interface Plan extends Troubles {
  /** The first role of each decider must have all stores and further databases of the others. */
  readonly roles?: readonly Role[];
  /**
   * Whenever the first program has passed these steps in this order, it freezes until the others
   * have recovered its transaction. A step that fails is named like "commit fails".
   */
  readonly freezesAfter?: readonly string[];
}

export interface StageOptions {
  readonly code: DatabaseCode;
  readonly trace: boolean;
  /** Replaces the faults that the seed would draw, those of every simulation included. */
  readonly plan: Plan | undefined;
}

/** The end of a call to a store; `lost` if no response came. */
export type Reply =
  | { readonly kind: "result"; readonly value: unknown }
  | { readonly kind: "error"; readonly error: unknown }
  | { readonly kind: "lost" };

export const storeNames = ["east", "west"] as const;
/** Two unrelated applications, which use the same stores and further databases. */
export const deciderNames = ["shop", "staging"] as const;
export const furtherNames = ["stock", "ledger"] as const;

export type StoreName = (typeof storeNames)[number];
export type DeciderName = (typeof deciderNames)[number];
export type FurtherName = (typeof furtherNames)[number];
export type DatabaseName = DeciderName | FurtherName;

export interface ServedStore {
  readonly truth: StoreTruth;
  readonly nodes: readonly SimNode[];
}

export class SimDatabase extends MemoryDatabase {
  /** Until this time it takes no request and sends no response. */
  frozenUntilMs = 0;
  isReportDurable = true;
  /** Called with the value of each row of a table, at the moment when it is committed. */
  onRow: (value: string) => void = () => {};

  override commit(transaction: ServerTransaction): boolean {
    if (transaction.state === "prepared") transaction.isSynchronous = this.isReportDurable;
    const rows = [...transaction.writes].filter(([key]) => key.startsWith("table/"));
    if (!super.commit(transaction)) return false;
    for (const [, value = ""] of rows) this.onRow(value);
    return true;
  }
}

export function byName<Name extends string, Value>(
  names: readonly Name[],
  make: (name: Name, index: number) => Value,
): Record<Name, Value> {
  const entries = names.map((name, index) => [name, make(name, index)]);
  return Object.fromEntries(entries);
}

export class Stage {
  readonly rng: Rng;
  readonly code: DatabaseCode;
  readonly scheduler: Scheduler;
  readonly trace: Trace;
  readonly faults: Faults;
  readonly plan: Plan;
  readonly troubles: Faults<Trouble>;
  readonly links: Links<Reply>;
  readonly stores: Record<StoreName, ServedStore>;
  readonly databases: Record<DatabaseName, SimDatabase>;
  readonly oracle: Oracle;
  readonly hasWrongClocks: boolean;
  /** False if a store may forget an outcome during the run. */
  readonly remembersOutcomes: boolean;
  readonly #healed = Promise.withResolvers<void>();
  isHealed = false;

  constructor(rng: Rng, { code, trace: isTraced, plan }: StageOptions) {
    this.rng = rng;
    this.code = code;
    const scheduler = new Scheduler(rng.fork("ties"));
    const trace = new Trace(isTraced);
    const exclusive = rng.chance(0.6);
    const clockFaults = rng.chance(0.3) && !plan;
    const retentionSeconds = rng.pick([15, 86_400]);
    // All the faults of every simulation at full rate would leave few transactions to commit.
    const rates = [...drawFaults(rng.fork("rates"), { exclusive, clockFaults })];
    const damping = plan ? 0 : rng.pick([0.1, 0.3, 1]);
    const damped = rates.map(([kind, rate]) => [kind, rate < 1 ? rate * damping : 1] as const);
    const faults = new Faults(rng.fork("faults"), new Map(damped));
    this.scheduler = scheduler;
    this.trace = trace;
    this.faults = faults;
    this.hasWrongClocks = clockFaults;
    this.remembersOutcomes = retentionSeconds > 15 && !clockFaults;
    this.plan = plan ?? drawTroubles(rng.fork("plan"));
    this.troubles = new Faults(rng.fork("troubles"), this.plan.rates);
    this.links = new Links<Reply>({ scheduler, faults, rng: rng.fork("links") }, { kind: "lost" });
    const common = {
      scheduler,
      trace,
      faults,
      exclusive,
      clockFaults,
      retentionSeconds,
      healed: this.#healed.promise,
      Engine: code.Engine,
      mutant: undefined,
      onPoint() {},
    };
    this.stores = byName(storeNames, (store, index) => {
      const truth = new StoreTruth();
      const nodes = Array.from({ length: exclusive ? 1 : rng.pick([1, 2]) }, (_, at) => {
        const name = `${store}${at + 1}`;
        return new SimNode({
          ...common,
          truth,
          name,
          number: index * 2 + at + 1,
          rng: rng.fork(name),
        });
      });
      return { truth, nodes };
    });
    const schedule = (delayMs: number, run: () => void) => {
      const event = scheduler.after(delayMs, run);
      return { cancel: () => void Object.assign(event, { cancelled: true }) };
    };
    // Different fingerprints would hide a bug that confuses two deciders.
    this.databases = byName(
      [...deciderNames, ...furtherNames],
      (name) =>
        new SimDatabase({
          name,
          fingerprint: "original",
          clock: { schedule },
          isSynchronous: rng.chance(0.5),
        }),
    );
    for (const name of furtherNames) {
      this.databases[name].isReportDurable = !code.neglect?.durableReport;
    }
    this.oracle = new Oracle(this);
  }

  get nodes(): readonly SimNode[] {
    return Object.values(this.stores).flatMap(({ nodes }) => nodes);
  }

  note(text: string): void {
    this.trace.note(this.scheduler.now, text);
  }

  /** Ends the faults of stores and databases. */
  heal(): void {
    this.note("the faults stop");
    this.isHealed = true;
    this.troubles.stop();
    this.#healed.resolve();
    for (const database of Object.values(this.databases)) database.restart();
  }
}
