/**
 * Several islands in one process, on memory stores and one manual clock.
 *
 *     const fixture = await Islands.founded({ servers: ["a1", "a2", "b1"], witness: true });
 *     const lease = await fixture.run(fixture.engine("a1").acquire({ key, owner, txnId }));
 *
 * A server's first letter names its island, and the first server of an island to start owns the
 * store. Time stands still except in `run`, `until` and `clock.advance`.
 */

import { failure } from "../../src/api/errors.ts";
import { Engine, type FullEngineOptions } from "../../src/engine/engine.ts";
import { islandCode } from "../../src/features/islands/engine/commit/island-code.ts";
import type { ClusterHooks } from "../../src/features/islands/engine/membership/dependencies.ts";
import { ServerNode } from "../../src/features/islands/engine/membership/server-node.ts";
import type { IslandListStore } from "../../src/features/islands/ports/island-list.ts";
import type { IslandOptions, Peers } from "../../src/features/islands/ports/peers.ts";
import { XidSource } from "../../src/platform/xid.ts";
import type { Clock, Instant } from "../../src/ports/clock.ts";
import type { Random } from "../../src/ports/random.ts";
import { StoreFailure } from "../../src/ports/store.ts";
import { type LogFields, type Telemetry, telemetryOf } from "../../src/ports/telemetry.ts";
import { storeWith } from "../../src/storage/decorators/store-with.ts";
import { MemoryBackend, MemoryStore } from "../../src/storage/memory/memory-store.ts";
import { Rng } from "../sim/rng.ts";
import { simRandom } from "../sim/sim-random.ts";
import { endpointOf, IslandNetwork, type Listener, nameOf } from "./island-network.ts";
import { settled } from "./manual-clock.ts";
import { memoryIslandList } from "./memory-island-list.ts";
import { RecordingMeter } from "./recording-meter.ts";
import { ScriptedStore } from "./scripted-store.ts";

export { asServer, endpointOf, nameOf, type SentCall } from "./island-network.ts";

export const witnessUrl = "mem://witness";

export interface IslandsOptions {
  readonly servers: readonly string[];
  /** The `--join` list of each server; default: all servers. */
  readonly join?: (name: string) => readonly string[];
  /** The `--island-name` of each server; default: none. */
  readonly name?: (server: string) => string | undefined;
  /** The serials that each server presents; default: none. */
  readonly presented?: (server: string) => readonly string[];
  /** The backend hash of each server's store, asked at each start; default: `hashOf`. */
  readonly hash?: (server: string) => string;
  /** For `bootstrapped`: the first two islands and the witness vote. */
  readonly witness?: boolean;
  /** The leader's lease; default 2 s, so a membership lasts 6 s. */
  readonly leaseMs?: number;
  readonly seed?: number;
  /** By how much a server's wall clock is ahead. */
  readonly skewMs?: (name: string) => number;
  readonly hooks?: (name: string) => ClusterHooks;
  readonly island?: (name: string) => Partial<IslandOptions>;
  readonly engine?: Partial<FullEngineOptions>;
}

export interface LogLine {
  readonly server: string;
  readonly atMs: number;
  readonly level: string;
  readonly event: string;
  readonly fields: LogFields;
}

/** One run of a server's process. */
interface Life {
  readonly node: ServerNode;
  readonly ports: { clock: Clock; random: Random; telemetry: Telemetry; peers: Peers };
  readonly death: AbortController;
  engine?: Engine | undefined;
}

const fanOut = {
  timeoutMs: 1_000,
  attempts: 4,
  baseDelayMs: 100,
  multiplier: 2,
  maxDelayMs: 2_000,
};

/** Of a server's island. */
export const hashOf = (name: string): string => `island-${name.charAt(0)}`;

export class Islands extends IslandNetwork {
  readonly logs: LogLine[] = [];
  readonly witness = new MemoryBackend();
  readonly #options: IslandsOptions;
  readonly #rng: Rng;
  readonly #random: Random;
  readonly #stores = new Map<string, ScriptedStore>();
  readonly #lists = new Map<string, IslandListStore>();
  readonly #lives = new Map<string, Life>();
  #births = 0;

  /** Starts nothing. */
  constructor(options: IslandsOptions) {
    super();
    this.#options = options;
    this.#rng = new Rng(options.seed ?? 1);
    this.#random = this.#newRandom();
  }

  /** All servers run, have voters and a leader, and know where each island listens. */
  static async bootstrapped(options: IslandsOptions): Promise<Islands> {
    const fixture = new Islands(options);
    await fixture.run(Promise.all(options.servers.map((name) => fixture.start(name))));
    await fixture.untilConverged();
    if (options.witness !== true) return fixture;
    const hashes = [...new Set(options.servers.map(hashOf))].slice(0, 2);
    const voters = [...hashes.map((backendHash) => ({ backendHash })), { store: witnessUrl }];
    await fixture.run(fixture.engine(await fixture.elected()).islands.nameVoters({ voters }));
    await fixture.untilConverged();
    return fixture;
  }

  /** The servers that run. */
  get running(): readonly string[] {
    return [...this.#lives.keys()].sort();
  }

  node(name: string): ServerNode {
    return this.#life(name).node;
  }

  /** @throws node_passive */
  engine(name: string): Engine {
    const { engine } = this.#life(name);
    if (engine !== undefined) return engine;
    const owner = this.running.find(
      (one) => hashOf(one) === hashOf(name) && this.#life(one).engine,
    );
    const leaderEndpoint = owner && endpointOf(owner);
    throw failure("node_passive", `${name} does not own its store`, { leaderEndpoint });
  }

  /** The store of the server's island. */
  store(name: string): ScriptedStore {
    const store = this.#stores.get(hashOf(name)) ?? new ScriptedStore();
    this.#stores.set(hashOf(name), store);
    return store;
  }

  /** Replaces the store of the server's island, which must not run, by an empty one. */
  emptyStore(name: string): void {
    this.#stores.delete(hashOf(name));
  }

  /** The `islands.json` of a named server; it outlives restarts. */
  list(name: string): IslandListStore {
    const list = this.#lists.get(name) ?? memoryIslandList();
    this.#lists.set(name, list);
    return list;
  }

  txnId(): string {
    return this.#random.xid();
  }

  /** Starts or restarts a server: as the owner of its store, unless another server is. */
  async start(name: string, { passive = false } = {}): Promise<{ readonly hasJoined: boolean }> {
    if (this.#lives.has(name)) throw new Error(`${name} runs already`);
    const { servers, join = () => servers, leaseMs = 2_000, hooks } = this.#options;
    const isOwned = this.running.some((other) => hashOf(other) === hashOf(name));
    const death = new AbortController();
    const ports = this.#portsOf(name, death.signal);
    const islandName = this.#options.name?.(name);
    const node = new ServerNode({
      ...(islandName === undefined ? {} : { islandName, islandList: this.list(name) }),
      certificates: () => ({ presented: this.#options.presented?.(name) }),
      ...ports,
      fanOut,
      leaseMs,
      hooks: hooks?.(name),
      self: endpointOf(name),
      join: join(name).map(endpointOf),
      nodeId: `node-${name}`,
    });
    this.#lives.set(name, { node, ports, death });
    if (!isOwned && !passive) await this.takeOver(name);
    return node.start();
  }

  /** Makes a running server the owner of its store; a former owner becomes a standby. */
  async takeOver(name: string): Promise<void> {
    const life = this.#life(name);
    for (const other of this.running) if (hashOf(other) === hashOf(name)) await this.#close(other);
    const { peers, ...ports } = life.ports;
    const inner = this.store(name);
    const apply: ScriptedStore["apply"] = async (batch) => {
      if (life.death.signal.aborted) throw new StoreFailure("closed", "the process has died");
      return inner.apply(batch);
    };
    const openWitness: IslandOptions["openWitness"] = async (url) => {
      if (url !== witnessUrl || this.isDown("witness")) throw new Error(`${url} does not open`);
      const store = new MemoryStore({ backend: this.witness });
      const reached = (): MemoryStore => {
        if (!this.isDown("witness") && !life.death.signal.aborted) return store;
        throw new StoreFailure("closed", "the witness is down");
      };
      const calls = {
        apply: async (batch: Parameters<typeof apply>[0]) => reached().apply(batch),
        get: async (name: string) => reached().get(name),
      };
      return { store: storeWith(store, calls), url, place: url };
    };
    const engine = new Engine({
      meter: new RecordingMeter(),
      ...ports,
      store: storeWith(inner, { apply }),
      defaultNamespace: "default",
      jsonBytesMax: 1024 * 1024,
      acquireBlockSeconds: 60,
      defaultTtlSeconds: 300,
      maxTtlSeconds: 1_800,
      ...this.#options.engine,
      transactions: {
        ...this.#options.engine?.transactions,
        backendHash: (this.#options.hash ?? hashOf)(name),
      },
      island: {
        node: life.node,
        peers,
        openWitness,
        fanOut,
        forgetIntervalMs: 300_000,
        place: hashOf(name),
        isRestored: false,
        ...this.#options.island?.(name),
      },
    });
    await engine.startIsland(islandCode);
    life.engine = engine;
  }

  /** Kills a server: it writes and sends nothing more, and responds to no call. */
  abort(name: string): void {
    const { node, death } = this.#life(name);
    this.#lives.delete(name);
    death.abort();
    node.abort();
  }

  /** A clean stop. */
  async stop(name: string): Promise<void> {
    await this.node(name).stop();
    await this.#close(name);
    this.abort(name);
  }

  /** Lets time pass until `work` has settled. */
  async run<T>(work: Promise<T>, msMax = 120_000): Promise<T> {
    let isOver = false;
    const over = (): void => {
      isOver = true;
    };
    work.then(over, over);
    await this.until(() => isOver, msMax);
    return work;
  }

  /** Lets time pass until `condition` returns something other than false or undefined. */
  async until<T>(
    condition: () => T | Promise<T>,
    msMax = 120_000,
  ): Promise<NonNullable<Exclude<T, false>>> {
    await settled();
    for (let ms = 0; ; ms += 50) {
      const found = await condition();
      if (found !== false && found != null) return found as NonNullable<Exclude<T, false>>;
      if (ms >= msMax) throw new Error(`not within ${msMax} ms: ${condition}\n${this.#lastLogs()}`);
      await this.clock.advance(50);
    }
  }

  /** The server that all of `among` name as their leader, in one term. */
  leader(among = this.running): string | undefined {
    const named = among.map((name) => this.node(name).liveLeader());
    const [first] = named;
    const isSame = named.every(
      (one) => one?.endpoint === first?.endpoint && one?.term === first?.term,
    );
    return first && isSame && among.includes(nameOf(first.endpoint))
      ? nameOf(first.endpoint)
      : undefined;
  }

  elected(among = this.running, msMax?: number): Promise<string> {
    return this.until(() => this.leader(among), msMax);
  }

  /** Waits until the running islands are one cluster whose voters have started, with a leader. */
  async untilConverged(): Promise<void> {
    await this.until(async () => {
      const active = this.running.filter((name) => this.#life(name).engine !== undefined);
      const all = await Promise.all(active.map((name) => this.engine(name).islands.status({})));
      const isReady = all.every(({ config, islands, witnesses }) => {
        const roles = [...islands, ...witnesses].map(({ role }) => role);
        const isWhole = active.every((name) => config?.islands.includes(hashOf(name)));
        const haveStableRoles = roles.every((role) => role === "voter" || role === "member");
        const isSeen = islands.every((one) => !one.reachable || one.epoch === config?.epoch);
        return isWhole && haveStableRoles && isSeen && config?.epoch === all[0]?.config?.epoch;
      });
      const isKnown = (name: string): boolean =>
        active.every((one) =>
          this.node(name).backends().get(hashOf(one))?.includes(endpointOf(one)),
        );
      return isReady && this.running.every(isKnown) && this.leader();
    });
  }

  protected listener(name: string): Listener | undefined {
    const life = this.#lives.get(name);
    return (
      life && { cluster: life.node, death: life.death.signal, engine: () => this.engine(name) }
    );
  }

  #lastLogs(): string {
    const lines = this.logs.filter(({ level }) => level !== "trace").slice(-25);
    return lines
      .map(
        ({ atMs, server, event, fields }) => `${atMs} ${server} ${event} ${JSON.stringify(fields)}`,
      )
      .join("\n");
  }

  #life(name: string): Life {
    const life = this.#lives.get(name);
    if (life === undefined) throw new Error(`${name} does not run`);
    return life;
  }

  async #close(name: string): Promise<void> {
    const life = this.#life(name);
    const { engine } = life;
    life.engine = undefined;
    await engine?.close();
  }

  /** Ids begin with the manual clock's time, by which old ones are forgotten. */
  #newRandom(): Random {
    this.#births += 1;
    const origin = Uint8Array.of(0, 0, 0, this.#births >> 8, this.#births & 255);
    const ids = new XidSource({ nowMs: () => this.clock.wallMs(), origin, counter: 0 });
    return { ...simRandom(this.#rng.fork("life"), this.#births), xid: () => ids.next() };
  }

  #portsOf(server: string, death: AbortSignal): Life["ports"] {
    const { clock } = this;
    const own: Clock = {
      wallMs: () => (clock.wallMs() + (this.#options.skewMs?.(server) ?? 0)) as Instant,
      monotonicMs: () => clock.monotonicMs(),
      schedule: (ms, run) => clock.schedule(ms, () => death.aborted || run()),
    };
    const telemetry = telemetryOf((level) => (_sys, event, fields = {}) => {
      if (!death.aborted) this.logs.push({ server, atMs: clock.wallMs(), level, event, fields });
    });
    return { clock: own, random: this.#newRandom(), telemetry, peers: this.peersOf(server, death) };
  }
}
