/** What the programs of one run share: a store with its servers, the network and the oracle. */
import type { clientOver } from "../../../src/client/client.ts";
import type { startConsumers } from "../../../src/client/consumers/consumer-group.ts";
import type { defineQueue } from "../../../src/client/jobs/define-queue.ts";
import type { lanePlaces } from "../../../src/client/transports/http/call-places.ts";
import type { Connections } from "../../../src/client/transports/http/connections.ts";
import type { HttpLockd } from "../../../src/client/transports/http/http-lockd.ts";
import type { Engine } from "../../../src/engine/engine.ts";
import type { silenceCheckOf } from "../../../src/server/websocket/client-silence.ts";
import { drawFaults, Faults } from "../faults.ts";
import { SimNode } from "../node.ts";
import type { Rng } from "../rng.ts";
import { Scheduler } from "../scheduler.ts";
import { StoreTruth } from "../store-truth.ts";
import { Trace } from "../trace.ts";
import { Network } from "./network.ts";
import { Oracle } from "./oracle.ts";
import { calmPlan, drawPlan, type Plan } from "./plan.ts";
import { EngineWithLql } from "./server.ts";
import { ServerLife, type StopServer } from "./shutdown.ts";
import type { Sockets } from "./sockets.ts";

/** The product, a copy of it with a seeded bug, or the library of a release. */
export interface LibraryCode {
  readonly clientOver: typeof clientOver;
  readonly startConsumers: typeof startConsumers;
  readonly HttpLockd: typeof HttpLockd;
  readonly defineQueue: typeof defineQueue;
  readonly stopServer: StopServer;
  readonly silenceCheckOf: typeof silenceCheckOf;
  readonly lanePlaces: typeof lanePlaces;
  /** Only for a release, which shares no file with the product. */
  readonly Connections?: typeof Connections;
}

export interface StageOptions {
  readonly code: LibraryCode;
  readonly trace: boolean;
  /** `faults` checks safety; the others have no faults but their own. */
  readonly scenario: "faults" | "overlap" | "stall" | "vanish" | "outage";
}

export class Stage {
  readonly rng: Rng;
  readonly code: LibraryCode;
  readonly plan: Plan;
  readonly scheduler: Scheduler;
  readonly trace: Trace;
  readonly faults: Faults;
  readonly network: Network;
  readonly truth = new StoreTruth();
  readonly nodes: readonly SimNode[];
  readonly oracle: Oracle;
  /** By the URL under which one program knows one server. */
  readonly sockets = new Map<string, Sockets>();
  readonly #lives = new Map<Engine, ServerLife>();
  readonly #healed = Promise.withResolvers<void>();
  #number = 0;
  isHealed = false;

  constructor(rng: Rng, { code, trace: isTraced, scenario }: StageOptions) {
    this.rng = rng;
    this.code = code;
    this.plan = scenario === "faults" ? drawPlan(rng.fork("plan")) : calmPlan;
    this.scheduler = new Scheduler(rng.fork("ties"));
    this.trace = new Trace(isTraced);
    const exclusive = rng.chance(0.6) || scenario === "outage";
    const rates = [...drawFaults(rng.fork("rates"), { exclusive, clockFaults: false })];
    const { damping } = this.plan;
    const damped = rates.map(([kind, rate]) => [kind, rate < 1 ? rate * damping : 1] as const);
    this.faults = new Faults(rng.fork("faults"), new Map(damped));
    this.network = new Network(this.scheduler, this.faults, rng.fork("network"));
    const { scheduler, trace, faults, truth } = this;
    this.nodes = Array.from({ length: exclusive ? 1 : 2 }, (_, at) => {
      const name = `n${at + 1}`;
      return new SimNode({
        name,
        number: at + 1,
        rng: rng.fork(name),
        scheduler,
        trace,
        faults,
        truth,
        exclusive,
        clockFaults: false,
        healed: this.#healed.promise,
        mutant: undefined,
        Engine: EngineWithLql,
        onPoint() {},
      });
    });
    this.oracle = new Oracle(this);
  }

  lifeOf(node: SimNode): ServerLife {
    const life = this.#lives.get(node.engine) ?? new ServerLife(this, node);
    this.#lives.set(node.engine, life);
    return life;
  }

  isListening(node: SimNode): boolean {
    return node.process.up && this.lifeOf(node).isListening;
  }

  /** A number that nothing else in this run has. */
  nextNumber(): number {
    this.#number += 1;
    return this.#number;
  }

  /** `detail` is only shown, and not hashed: it may have the process id and correlation ids. */
  note(text: string, detail?: string): void {
    this.trace.note(this.scheduler.now, text, detail);
  }

  heal(): void {
    this.note("the faults stop");
    this.isHealed = true;
    this.#healed.resolve();
  }
}
