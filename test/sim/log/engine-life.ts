/**
 * One run of a node whose engine uses a shared log: a server with one engine for each ownership, or
 * a command that reopens the store when its handle ends. When the faults end, all go on as
 * commands, so that every node can respond and an idle one has no timers.
 */

import { failure } from "../../../src/api/errors.ts";
import { keyCalls } from "../../../src/api/operations/keys.ts";
import type { Engine } from "../../../src/engine/engine.ts";
import { callStore } from "../../../src/engine/store-failure.ts";
import type { LogNode } from "../../../src/features/shared-log/storage/log/log-handle.ts";
import { logTimes } from "../../../src/features/shared-log/storage/log/log-ports.ts";
import type { LogStore } from "../../../src/features/shared-log/storage/log/log-store.ts";
import type { Clock, MachineClock } from "../../../src/ports/clock.ts";
import type { Random } from "../../../src/ports/random.ts";
import { LogOwned, type Store } from "../../../src/ports/store.ts";
import type { SimNode } from "../node.ts";
import type { Rng } from "../rng.ts";
import type { Scheduler } from "../scheduler.ts";
import { isExpected } from "./callers.ts";
import type { LogCluster } from "./log-cluster.ts";
import { leaseMs, shortTimes } from "./log-faults.ts";
import { simPorts } from "./sim-ports.ts";

export interface EngineLifeDependencies {
  readonly cluster: LogCluster;
  readonly node: SimNode;
  readonly scheduler: Scheduler;
  readonly clock: Clock;
  readonly random: Random;
  readonly rng: Rng;
  readonly note: (text: string) => void;
  readonly engineOn: (store: Store, clock: Clock) => Engine;
}

interface Session {
  readonly store: LogStore;
  readonly engine: Engine;
}

type Methods = Record<string, (...args: unknown[]) => unknown>;

const byHolder = new Set(
  Object.entries(keyCalls).flatMap(([name, operation]) => (operation.byHolder ? [name] : [])),
);

const groups = new Set([
  "observation",
  "schedules",
  "attachments",
  "queues",
  "queries",
  "transactions",
]);
const beforeCreate = async (): Promise<undefined> => undefined;

export class EngineLife {
  /** Stands for whichever engine the node has when it is called. */
  readonly engine: Engine;
  readonly #dependencies: EngineLifeDependencies;
  readonly #life: number;
  #isServer: boolean;
  #session: Session | undefined;
  #opening: Promise<Session> | undefined;

  constructor(dependencies: EngineLifeDependencies) {
    const { cluster, node, rng } = dependencies;
    this.#dependencies = dependencies;
    this.#life = node.process.life;
    this.#isServer = !cluster.isAtRest && rng.chance(cluster.serverShare);
    this.engine = this.#front((engine) => engine) as Engine;
    cluster.lives.set(node.name, this);
    if (this.#isServer) void this.#serve();
  }

  /** Where a client of this node ends up: mostly at a node that believes it owns the log. */
  route(): SimNode {
    const { cluster, rng, node } = this.#dependencies;
    const owners = [...cluster.lives.values()].filter((life) => life.#owns());
    if (this.#owns() || owners.length === 0 || rng.chance(0.05)) return node;
    return rng.pick(owners).#dependencies.node;
  }

  retire(): void {
    const { process } = this.#dependencies.node;
    process.deliver(this.#life, () => {
      this.#isServer = false;
      this.#end(this.#session);
    });
  }

  #owns(): boolean {
    const isAlive = this.#dependencies.node.process.isAlive(this.#life);
    return isAlive && this.#session?.store.capabilities.exclusive === true;
  }

  #front(partOf: (engine: Engine) => object): object {
    const get = (_: object, name: string): unknown => {
      if (groups.has(name)) return this.#front((engine) => Reflect.get(engine, name));
      return async (...args: unknown[]): Promise<unknown> => {
        const { engine, store } = await callStore(() => this.#caughtUp(byHolder.has(name)));
        let result: unknown;
        try {
          result = await (partOf(engine) as Methods)[name]?.(...args);
        } catch (error) {
          // A command that has fallen behind a checkpoint opens the log again, and goes on waiting.
          const isReplaced = this.#dependencies.cluster.isAtRest && store.log.ended.aborted;
          if (!isReplaced || Object(error).code !== "shutdown_draining") throw error;
          return await (get(_, name) as Methods[string])(...args);
        }
        if (name !== "sweep") return result;
        // A long pause closes the engine, and only the shared sweep remembers orphans beyond that.
        if (this.#dependencies.cluster.isAtRest) await engine.takeSweepTurn();
        // What a sweep has deleted is deferred to the next frame, and the checks do not wait for
        // one.
        await store.listStreams("", { limit: 1 });
        return result;
      };
    };
    return new Proxy({}, { get });
  }

  async #caughtUp(writesFirst: boolean): Promise<Session> {
    for (let isFirst = true; ; isFirst = false) {
      if (this.#isServer && this.#session === undefined) throw failure("node_passive", "passive");
      const session = this.#session ?? (await this.#opened());
      try {
        const { log } = session.store;
        if (!(writesFirst && log.deferCatchUp())) await log.catchUp();
        return session;
      } catch (error) {
        if (!isFirst || !session.store.log.ended.aborted) throw error;
      }
    }
  }

  #opened(): Promise<Session> {
    const { CommandWriter, LogStore, unwrapOutcomeUnknown, openHandle } =
      this.#dependencies.cluster.code;
    this.#opening ??= unwrapOutcomeUnknown(openHandle(this.#logNode(), { beforeCreate }))
      .then((handle) => new LogStore(new CommandWriter(handle, true), { onClosed: async () => {} }))
      .then((store) => this.#begin(store))
      .finally(() => {
        this.#opening = undefined;
      });
    return this.#opening;
  }

  async #serve(): Promise<void> {
    const { cluster, node, rng } = this.#dependencies;
    const logNode = this.#logNode();
    const { pause } = logNode.requests.ports;
    const standby = new cluster.code.LogStandby(logNode, beforeCreate);
    const claim = { node: node.name, endpoints: [], leaseMs };
    while (this.#isServer) {
      const closed = Promise.withResolvers<void>();
      try {
        const taken = await standby.take(claim, async () => closed.resolve());
        if (!(taken instanceof LogOwned)) {
          if (this.#isServer) this.#own(taken);
          else void taken.close();
          await closed.promise;
        }
      } catch (error) {
        if (!isExpected(error)) cluster.violate("L09 failures", String(error));
      }
      await pause(rng.between(500, 1_500));
    }
  }

  /** Hands the log over after a while, as a server that is stopped. */
  #own(store: LogStore): void {
    const { clock, rng } = this.#dependencies;
    const session = this.#begin(store);
    const timer = clock.schedule(rng.between(0, 10 * leaseMs), () => this.#end(session));
    store.log.ended.addEventListener("abort", () => timer.cancel());
  }

  #begin(store: LogStore): Session {
    const { cluster, engineOn } = this.#dependencies;
    const session = { store, engine: engineOn(cluster.withEncryption(store), store.log.clock) };
    this.#dependencies.note(store.capabilities.exclusive ? "owns the log" : "has opened the log");
    this.#session = session;
    store.log.ended.addEventListener("abort", () => this.#end(session));
    return session;
  }

  #end(session: Session | undefined): void {
    if (session === undefined || session !== this.#session) return;
    this.#dependencies.note("closes its engine");
    this.#session = undefined;
    void session.engine.close();
  }

  /** At rest the usual times apply: the checks let minutes pass between two sweeps. */
  #logNode(): LogNode {
    const { cluster, node, scheduler, clock, random, rng, note } = this.#dependencies;
    const { bucket, faults, code } = cluster;
    const machine: MachineClock = {
      wallMs: () => clock.wallMs(),
      monotonicMs: () => clock.monotonicMs(),
      // As with real timers; else one that waits for a rounding error would never let time pass.
      schedule: (delayMs, run) => clock.schedule(Math.max(1, delayMs), run),
      read: () => ({ boot: "", upMs: clock.monotonicMs(), wallMs: clock.wallMs() }),
    };
    const ports = simPorts(
      { bucket, faults, scheduler, rng, note, process: node.process, link: { state: "works" } },
      { machine, random, times: cluster.isAtRest ? logTimes : shortTimes },
    );
    const channels = cluster.channels?.connect((run) => node.process.deliver(this.#life, run));
    const requests = new code.LogRequests({ ...ports, channels });
    return { requests, replica: new code.MemoryReplica(), writer: random.uuid() };
  }
}
