/** All that one run consists of: servers, witnesses, networks, and the oracle that watches them. */
import { LockdError } from "../../../src/api/errors.ts";
import type { Engine } from "../../../src/engine/engine.ts";
import type { islandCode } from "../../../src/features/islands/engine/commit/island-code.ts";
import type { ServerNode } from "../../../src/features/islands/engine/membership/server-node.ts";
import type { FanOutSettings } from "../../../src/features/islands/ports/peers.ts";
import { Faults } from "../faults.ts";
import { CallerGone, Links } from "../links.ts";
import type { Rng } from "../rng.ts";
import { Scheduler } from "../scheduler.ts";
import { Trace } from "../trace.ts";
import { Disk } from "./disk.ts";
import { Oracle } from "./oracle.ts";
import { PeerNetwork } from "./peer-network.ts";
import { Server } from "./server.ts";
import { drawIslandFaults, drawUsualFaults, type IslandFault } from "./troubles.ts";

/** The product, or a copy with a seeded bug. */
export interface IslandCode {
  readonly Engine: typeof Engine;
  readonly islandCode: typeof islandCode;
  readonly ServerNode: typeof ServerNode;
}

export interface Layout {
  /** By server, one letter each: its first `--join` list. */
  readonly joins: Readonly<Record<string, string>>;
  readonly retentionSeconds: number;
  readonly forgetIntervalMs: number;
  /** Of the leader; a membership lasts three times as long. */
  readonly leaseMs: number;
  readonly fanOut: FanOutSettings;
  readonly allLead: boolean;
  /** An operation whose messages are often slow. */
  readonly laggard?: string;
  /** The servers have `--island-name`, and keep lists of each other. */
  readonly hasNames: boolean;
  readonly hasWrongClocks: boolean;
  /** False for a play, which causes its own faults. */
  readonly hasFaults: boolean;
}

export type Reply<Result> = { readonly answer: Result } | { readonly error: LockdError };

const noAnswer = { error: new LockdError("transport", "no answer") };

/** Milliseconds for which a client waits. */
const waitMsMax = 10_000;

export class Stage {
  readonly rng: Rng;
  readonly layout: Layout;
  readonly code: IslandCode;
  readonly trace: Trace;
  readonly scheduler: Scheduler;
  /** Of servers, their stores and their clients; of witnesses; and those of this simulation. */
  readonly faults: Faults;
  readonly witnessFaults: Faults;
  readonly islandFaults: Faults<IslandFault>;
  readonly oracle = new Oracle(this);
  readonly network = new PeerNetwork(this);
  readonly links: Links<Reply<unknown>>;
  readonly servers: Server[];
  /** By URL. */
  readonly witnesses = new Map<string, Disk>();
  /** How often the run has reached the situations that it exists for. */
  readonly reached: Record<string, number> = {};
  readonly #healing = Promise.withResolvers<void>();
  readonly healed = this.#healing.promise;

  constructor(rng: Rng, layout: Layout, options: { code: IslandCode; trace: boolean }) {
    const faultsOf = <Kind extends string>(draw: (rng: Rng) => ReadonlyMap<Kind, number>) =>
      new Faults(rng.fork("faults"), layout.hasFaults ? draw(rng.fork("rates")) : new Map());
    this.rng = rng;
    this.layout = layout;
    this.code = options.code;
    this.trace = new Trace(options.trace);
    this.scheduler = new Scheduler(rng.fork("ties"));
    this.faults = faultsOf((rates) => drawUsualFaults(rates, true));
    this.witnessFaults = faultsOf((rates) => drawUsualFaults(rates, false));
    this.islandFaults = faultsOf(drawIslandFaults);
    this.links = new Links<Reply<unknown>>(this, noAnswer);
    this.note(JSON.stringify(layout));
    for (const url of ["v", "w"]) this.witnesses.set(url, new Disk(url, url, this.oracle));
    this.servers = Object.entries(layout.joins).map(([name, join]) => {
      this.oracle.unite([...join]);
      return new Server(this, name, [...join]);
    });
  }

  get living(): readonly Server[] {
    return this.servers.filter(({ isGone, isStray }) => !isGone && !isStray);
  }

  /** The living servers whose islands have not left. */
  get members(): readonly Server[] {
    return this.living.filter(({ isApart }) => !isApart);
  }

  /** The servers that a client may use in one transaction with this one, itself included. */
  clusterOf(server: Server): readonly Server[] {
    if (server.isApart) return [server];
    if (server.enrolled !== undefined) {
      // An island that joins again is a cluster of its own until it is admitted.
      const idOf = ({ disk, name }: Server) => disk.acceptorState?.config?.clusterId ?? name;
      return this.members.filter((one) => idOf(one) === idOf(server));
    }
    return this.members.filter(({ name }) => this.oracle.areTogether(server.name, name));
  }

  note(text: string): void {
    this.trace.note(this.scheduler.now, text);
  }

  count(situation: string): void {
    this.reached[situation] = (this.reached[situation] ?? 0) + 1;
  }

  /** A client's call. Never rejects. */
  call<Result>(
    server: Server,
    what: string,
    run: (engine: Engine, signal: AbortSignal) => Promise<Result>,
  ): Promise<Reply<Result>> {
    const attempt = async (signal: AbortSignal): Promise<Reply<unknown>> => {
      if (!server.isServing) return noAnswer;
      try {
        return { answer: await run(server.node.engine, signal) };
      } catch (error) {
        if (error instanceof LockdError) return { error };
        if (!(error instanceof CallerGone)) this.oracle.crashed(server.name, error);
        return noAnswer;
      }
    };
    const answered = (reply: Reply<unknown>): void =>
      this.note(`${server.name} ${what}: ${"error" in reply ? reply.error.message : "done"}`);
    const execute = (signal: AbortSignal) => ({ outcome: attempt(signal), answered });
    return this.links.call(server.node, execute, waitMsMax) as Promise<Reply<Result>>;
  }

  /** False if it has not come true in time. */
  async until(condition: () => boolean, mostMs: number): Promise<boolean> {
    const untilMs = this.scheduler.now + mostMs;
    while (!condition() && this.scheduler.now < untilMs) await this.scheduler.sleep(100);
    return condition();
  }

  heal(): void {
    this.note("the faults end");
    for (const faults of [this.faults, this.witnessFaults, this.islandFaults]) faults.stop();
    for (const { cutOff } of this.witnesses.values()) cutOff.clear();
    for (const server of this.servers) server.isFull = false;
    this.network.heal();
    this.#healing.resolve();
  }
}
