/** A process that keeps running while the store's clock steps: a server, or a program without one. */
import { failure } from "../../../../src/api/errors.ts";
import { Engine } from "../../../../src/engine/engine.ts";
import { callStore } from "../../../../src/engine/store-failure.ts";
import type { LogNode } from "../../../../src/features/shared-log/storage/log/log-handle.ts";
import { logTimes } from "../../../../src/features/shared-log/storage/log/log-ports.ts";
import type { LogStore } from "../../../../src/features/shared-log/storage/log/log-store.ts";
import type { Random } from "../../../../src/ports/random.ts";
import { LogOwned } from "../../../../src/ports/store.ts";
import { silentTelemetry } from "../../../../src/ports/telemetry.ts";
import { Faults } from "../../faults.ts";
import type { Rng } from "../../rng.ts";
import type { Scheduler } from "../../scheduler.ts";
import { simRandom } from "../../sim-random.ts";
import type { Bucket } from "../bucket.ts";
import type { LogCode } from "../log-code.ts";
import { type LogFault, leaseMs } from "../log-faults.ts";
import { Machine } from "../machine.ts";
import { simPorts } from "../sim-ports.ts";

export interface Stage {
  readonly bucket: Bucket;
  readonly scheduler: Scheduler;
  readonly rng: Rng;
  readonly code: LogCode;
  note(text: string): void;
}

interface Session {
  readonly store: LogStore;
  readonly engine: Engine;
}

const beforeCreate = async (): Promise<undefined> => undefined;

export class Member {
  readonly name: string;
  readonly machine: Machine;
  readonly #stage: Stage;
  readonly #random: Random;
  readonly #newNode: () => LogNode;
  #session: Session | undefined;
  #opening: Promise<Session> | undefined;

  constructor(stage: Stage, number: number) {
    const { bucket, scheduler, code } = stage;
    const rng = stage.rng.fork(`n${number}`);
    this.name = `n${number}`;
    this.machine = new Machine(scheduler, rng, leaseMs, 1);
    this.#stage = stage;
    this.#random = simRandom(rng, number + 1);
    const { process, link } = this.machine;
    const machine = this.machine.clock();
    const faults = new Faults<LogFault>(rng, new Map());
    const ports = simPorts(
      { bucket, faults, scheduler, rng, note: () => {}, process, link },
      { machine, random: this.#random, times: logTimes },
    );
    // As in `linkToLog`, the clock outlives each opening of the store.
    const withClock = { ...ports, kept: {} };
    this.#newNode = () => ({
      requests: new code.LogRequests(withClock),
      replica: new code.MemoryReplica(),
      writer: this.#random.uuid(),
    });
  }

  get isOwner(): boolean {
    return this.machine.process.up && this.#session?.store.capabilities.exclusive === true;
  }

  /** Owns the log or stands by, until the process is killed. */
  async serve(onClaimed: () => void): Promise<void> {
    const node = this.#newNode();
    const standby = new this.#stage.code.LogStandby(node, beforeCreate);
    const claim = { node: this.name, endpoints: [], leaseMs };
    for (;;) {
      const closed = Promise.withResolvers<void>();
      const taken = await standby.take(claim, async () => closed.resolve()).catch(() => undefined);
      if (taken !== undefined && !(taken instanceof LogOwned)) {
        this.#begin(taken);
        onClaimed();
        await closed.promise;
      }
      await node.requests.ports.pause(500);
    }
  }

  /** The engine of a server. @throws node_passive */
  served(): Engine {
    if (this.#session === undefined) throw failure("node_passive", "passive");
    return this.#session.engine;
  }

  /** The engine of a program, which opens the store again once its handle has ended. */
  async inline(writesFirst = false): Promise<Engine> {
    const { store, engine } = this.#session ?? (await this.#open());
    if (!(writesFirst && store.log.deferCatchUp()))
      await callStore(async () => store.log.catchUp());
    return engine;
  }

  #open(): Promise<Session> {
    const { CommandWriter, LogStore, openHandle } = this.#stage.code;
    this.#opening ??= callStore(() => openHandle(this.#newNode(), { beforeCreate }))
      .then((handle) => new LogStore(new CommandWriter(handle, true), { onClosed: async () => {} }))
      .then((store) => this.#begin(store))
      .finally(() => {
        this.#opening = undefined;
      });
    return this.#opening;
  }

  #begin(store: LogStore): Session {
    const engine = new Engine({
      store,
      clock: store.log.clock,
      random: this.#random,
      telemetry: silentTelemetry,
      defaultNamespace: "default",
      jsonBytesMax: 1024,
      defaultTtlSeconds: 30,
      maxTtlSeconds: 1800,
      acquireBlockSeconds: 10,
    });
    this.#stage.note(`${this.name} ${store.capabilities.exclusive ? "owns" : "opens"} the log`);
    this.#session = { store, engine };
    store.log.ended.addEventListener("abort", () => {
      this.#stage.note(`${this.name} closes its engine`);
      this.#session = undefined;
      void engine.close();
    });
    return this.#session;
  }
}
