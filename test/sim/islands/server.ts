/** An island: one server with the product's engine and membership, and the store under it. */

import type { Engine, FullEngineOptions } from "../../../src/engine/engine.ts";
import type { ServerNode } from "../../../src/features/islands/engine/membership/server-node.ts";
import type { ClusterNode, Witness } from "../../../src/features/islands/ports/peers.ts";
import type { Clock } from "../../../src/ports/clock.ts";
import { type Telemetry, telemetryOf } from "../../../src/ports/telemetry.ts";
import { memoryIslandList } from "../../support/memory-island-list.ts";
import { SimNode } from "../node.ts";
import { SimStore } from "../sim-store.ts";
import type { StoreTruth } from "../store-truth.ts";
import { Disk } from "./disk.ts";
import type { Stage } from "./stage.ts";

/** An id that begins with the second in which it was made, as the watermarks expect. */
export function timedId(wallMs: number, rest: string): string {
  return (Math.floor(wallMs / 1000) * 8).toString(32).padStart(7, "0") + rest.slice(-13);
}

/** What `tc init` or `tc join` leaves in a config directory. */
export interface Enrolled {
  readonly islandName: string;
  readonly nodeId: string;
  /** The serials of its server certificate and its TC client certificate. */
  readonly presented: readonly string[];
  readonly onlyJoins: boolean;
}

export class Server {
  /** A letter. Unless the server is enrolled, it is also island name, node id, hash and host. */
  readonly name: string;
  /** These three change only while the server is down. */
  endpoint: string;
  backendHash: string;
  enrolled: Enrolled | undefined;
  holdsCa = false;
  /** Its store has another server's hash, and no client uses it. */
  isStray = false;
  readonly node: SimNode;
  disk: Disk;
  /** These two are read at each start. */
  join: readonly string[];
  isRestored = false;
  /** False until the engine has started, as for a standby. */
  isActive = false;
  /** Given up, for good unless `returns`. */
  isGone = false;
  returns = false;
  /** True from the first `lockd tc leave NAME` on, also after the island has left. */
  isLeaving = false;
  /** True if the cluster may have gone on without it, and forgotten what it holds. */
  mayLag = false;
  /** Its disk has no space left. */
  isFull = false;
  /** How often it has lost data. */
  losses = 0;
  readonly #stage: Stage;
  /** As `islands.json`, it is kept apart from the store. */
  readonly islandList = memoryIslandList();
  #membership: ServerNode | undefined;

  constructor(stage: Stage, name: string, join: readonly string[]) {
    const { scheduler, faults, trace, healed, layout } = stage;
    this.#stage = stage;
    this.name = name;
    this.endpoint = endpointOf(name);
    this.backendHash = name;
    this.join = join.map(endpointOf);
    this.disk = new Disk(name, `/${name}`, stage.oracle);
    const truth = (): StoreTruth => this.disk.truth;
    this.node = new SimNode({
      name,
      scheduler,
      faults,
      trace,
      healed,
      rng: stage.rng.fork(name),
      exclusive: true,
      clockFaults: layout.hasWrongClocks,
      mutant: undefined,
      number: name.charCodeAt(0) - 96,
      get truth() {
        return truth();
      },
      retentionSeconds: layout.retentionSeconds,
      onPoint: () => {},
      isFull: () => this.isFull,
      island: (options) => this.#boot(options),
    });
  }

  get nodeId(): string {
    return this.enrolled?.nodeId ?? this.name;
  }

  get isServing(): boolean {
    return this.isActive && this.node.process.up && !this.isGone;
  }

  /** True once its island has left, and is a cluster of its own. */
  get isApart(): boolean {
    return this.disk.acceptorState?.isApart === true;
  }

  get leads(): boolean {
    return this.isServing && this.#membership?.liveLeader()?.isSelf === true;
  }

  hasRegistered(name: string): boolean {
    return this.#membership?.backends().has(name) === true;
  }

  /** Power off, and on again after `downMs`. */
  reboot(downMs: number): void {
    const { node } = this;
    if (node.process.up) node.crash();
    this.#stage.scheduler.after(downMs, () => !node.process.up && node.restart());
  }

  /** `lockd tc leave` without a name: the server is no member until it starts again. */
  async leave(): Promise<void> {
    const caller = { identity: this.name, nodeId: this.nodeId, require: () => {} };
    await this.#membership?.leave({}, { caller });
  }

  async close(): Promise<void> {
    await this.node.engine.close();
    await this.#membership?.stop();
  }

  #boot(options: FullEngineOptions): Engine {
    const { network, code, layout, scheduler } = this.#stage;
    const { clock } = options;
    const { fanOut } = layout;
    const { enrolled, backendHash } = this;
    const xid = (): string => {
      const id = options.random.xid();
      return timedId(clock.wallMs(), id.slice(0, 5) + id.slice(9, 16) + id.slice(-1));
    };
    const random = { ...options.random, xid };
    const telemetry = this.#telemetry();
    const peers = network.peersOf(this, clock);
    const membership = new code.ServerNode({
      clock,
      random,
      telemetry,
      peers,
      fanOut,
      leaseMs: layout.leaseMs,
      self: this.endpoint,
      join: this.join,
      nodeId: this.nodeId,
      ...(layout.hasNames && { islandName: this.name, islandList: this.islandList }),
      ...(enrolled && {
        islandName: enrolled.islandName,
        certificates: () => ({ presented: enrolled.presented, holdsCa: this.holdsCa }),
      }),
    });
    this.#membership = membership;
    const island = {
      peers,
      fanOut,
      place: this.disk.place,
      isRestored: this.isRestored,
      onlyJoins: enrolled?.onlyJoins,
      node: layout.allLead ? leading(membership, clock) : membership,
      openWitness: async (url: string) => this.#witness(url),
      forgetIntervalMs: layout.forgetIntervalMs,
    };
    const transactions = { ...options.transactions, backendHash };
    const engine = new code.Engine({ ...options, random, telemetry, transactions, island });
    this.isActive = false;
    const started = (): void => {
      this.isActive = true;
      this.isRestored = false;
    };
    // After the constructor, which makes the first life.
    scheduler.after(0, () => {
      if (this.isGone || this.#membership !== membership) return;
      const { process } = this.node;
      process.deliver(process.life, () => {
        void membership.start();
        engine.startIsland(code.islandCode).then(started, () => this.reboot(500));
      });
    });
    return engine;
  }

  #witness(url: string): Witness {
    const { witnesses, scheduler, witnessFaults: faults, rng, trace, healed } = this.#stage;
    const disk = witnesses.get(url);
    if (disk === undefined) throw new Error(`no such bucket: ${url}`);
    const store = new SimStore({
      scheduler,
      faults,
      rng,
      trace,
      healed,
      truth: disk.truth,
      exclusive: false,
      process: this.node.process,
      user: `${this.name} at ${url}`,
      onPoint: () => {},
    });
    return { store: disk.reached(store, this.name), url, place: disk.place };
  }

  #telemetry(): Telemetry {
    return telemetryOf((level) => (_sys, event, fields) => {
      if (event === "txn.tc.leaderless") this.#stage.count("requests without the leader");
      if (level === "trace" || level === "debug") return;
      this.#stage.note(`${this.name} ${level} ${event} ${JSON.stringify(fields)}`);
      if (/(Type|Range|Assertion)Error/.test(String(fields?.error))) {
        this.#stage.oracle.crashed(this.name, fields?.error);
      }
    });
  }
}

export function endpointOf(name: string): string {
  return `https://${name}`;
}

/** An election that has gone as wrong as it can: every server takes itself for the leader. */
function leading(node: ClusterNode, clock: Clock): ClusterNode {
  const liveLeader = () => {
    return { endpoint: node.self, term: 1, expiresAtMs: clock.wallMs() + 15_000, isSelf: true };
  };
  return new Proxy(node, {
    get(target, name) {
      const member = name === "liveLeader" ? liveLeader : Reflect.get(target, name);
      return typeof member === "function" ? member.bind(target) : member;
    },
  });
}
