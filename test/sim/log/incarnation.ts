/**
 * One run of a process, from its start to its death: a server that takes the log whenever it may,
 * a series of commands, or a quiet program that falls far behind between its calls.
 */

import type { LogPosition } from "../../../src/features/shared-log/storage/log/log-frame.ts";
import type {
  LogHandle,
  LogNode,
} from "../../../src/features/shared-log/storage/log/log-handle.ts";
import type { LogStore } from "../../../src/features/shared-log/storage/log/log-store.ts";
import { LogOwned } from "../../../src/ports/store.ts";
import type { JournalEntry } from "../../../src/storage/common/entry-frame.ts";
import type { Rng } from "../rng.ts";
import { simRandom } from "../sim-random.ts";
import { Callers, isExpected } from "./callers.ts";
import { leaseMs, shortTimes } from "./log-faults.ts";
import type { Machine } from "./machine.ts";
import { simPorts } from "./sim-ports.ts";
import type { LogSimulation } from "./simulation.ts";

/** What a process leaves on its disk. */
export interface Cache {
  readonly position: LogPosition;
  readonly entries: readonly JournalEntry[];
}

/** By how much two readings of the store's clock can mislead. */
const storeClockErrorMs = 2_000;

const beforeCreate = async (): Promise<undefined> => undefined;

export type Role = "server" | "command" | "quiet";

export class Incarnation {
  /** Calls, openings and closings that have not ended yet. */
  readonly pending = new Set<Promise<unknown>>();
  readonly #simulation: LogSimulation;
  readonly #name: string;
  readonly #machine: Machine;
  readonly #rng: Rng;
  readonly #node: LogNode;
  readonly #loaded: Promise<void>;
  /** The simulation's failovers when the last opening began. */
  #failovers: number;
  /** Makes the store lose the last frame that this process wrote before it became quiet. */
  #failOver: (() => void) | undefined;
  /** Set while a store is open. */
  burst: (() => void) | undefined;

  constructor(
    simulation: LogSimulation,
    at: { name: string; machine: Machine; cache: Cache | undefined },
  ) {
    const { name, machine, cache } = at;
    const { code, bucket, scheduler, faults, setupBug } = simulation;
    this.#simulation = simulation;
    this.#failovers = simulation.failovers;
    this.#name = name;
    this.#machine = machine;
    const rng = simulation.rng.fork("life");
    this.#rng = rng;
    const { process, link } = machine;
    link.isSpared = false;
    const note = (text: string): void => this.#note(text);
    const random = simRandom(rng.fork("random"), simulation.count());
    const ports = simPorts(
      { bucket, scheduler, faults, process, link, rng, note, ...setupBug },
      { machine: machine.clock(), random, times: shortTimes },
    );
    const replica = new code.MemoryReplica();
    const writer = setupBug.writesUnderName ? name : random.uuid();
    this.#node = { requests: new code.LogRequests(ports), replica, writer };
    this.#loaded = cache ? replica.replace({ ...cache, size: 0 }, [cache.entries]) : beforeCreate();
    note(`starts with a cache of frame ${cache?.position.number ?? 0}`);
  }

  get writer(): string {
    return this.#node.writer;
  }

  cache(): Cache {
    const { replica } = this.#node;
    const { objects } = replica.scan("", { limit: 1_000 });
    const entries = objects.map(({ name, bytes, tag }) => ({ name, bytes, seq: Number(tag) }));
    return { position: replica.position, entries };
  }

  /** Runs until the process is killed. */
  async run(role: Role): Promise<never> {
    await this.#loaded;
    const standby = new this.#simulation.code.LogStandby(this.#node, beforeCreate);
    const { identity, claimMs } = this.#simulation;
    const claim = {
      node: identity === "name" ? this.#name : `${this.#name}/${this.writer}`,
      listener: identity === "listener" ? this.#name : undefined,
      endpoints: [],
      leaseMs: claimMs,
    };
    for (let isFirst = true; ; isFirst = false) {
      const sinceMs = this.#simulation.scheduler.now;
      this.#failovers = this.#simulation.failovers;
      const catchesUp = this.#rng.chance(0.5);
      try {
        const opening = role === "server" ? standby.take(claim) : this.#open(catchesUp);
        const got = await this.#watched(opening);
        if (got instanceof LogOwned && isFirst) this.#checkRestart(got);
        if (got instanceof LogOwned) this.#checkWait(got, sinceMs);
        else if (role === "quiet") await this.#useRarely(got, catchesUp);
        else {
          await this.#use(got, catchesUp);
          // A server that came back at once would leave commands no time.
          if (role === "server") await this.#pause(this.#rng.pick([0, 3 * leaseMs]));
        }
      } catch (error) {
        this.#note(`cannot open: ${String(error)}`);
        if (!isExpected(error)) this.#simulation.violate("L09 failures", String(error));
      }
      await this.#pause(this.#rng.between(0, 4_000));
    }
  }

  /**
   * Checks that, without faults, a process can read everything and append. @throws what prevents it
   */
  async checkProgress(): Promise<void> {
    await this.#loaded;
    const store = await this.#open(false);
    const callers = this.#callers(store, false);
    await callers.download();
    if (!(await callers.write())) throw new Error("a plan on the newest state was not applied");
    await store.close();
  }

  async #open(catchesUp: boolean): Promise<LogStore> {
    const { CommandWriter, LogStore, unwrapOutcomeUnknown, openHandle } = this.#simulation.code;
    const handle = await unwrapOutcomeUnknown(openHandle(this.#node, { beforeCreate }));
    this.#watchSkips(handle);
    return new LogStore(new CommandWriter(handle, catchesUp), { onClosed: async () => {} });
  }

  /** Aims faults at a handle that catches up from a checkpoint, and checks its replica then. */
  #watchSkips(handle: LogHandle): void {
    const { faults, skips, truth } = this.#simulation;
    const { skipAhead } = handle;
    handle.skipAhead = async () => {
      const from = handle.position.number;
      const failovers = this.#simulation.failovers;
      if (faults.strikes("stalls-in-skip")) {
        this.#failOver?.();
        this.#simulation.askForBurst();
        await this.#pause(this.#rng.between(0, leaseMs));
      }
      await skipAhead?.().finally(() => {
        if (this.#simulation.failovers !== failovers) skips["failovers in a skip"] += 1;
        if (handle.position.number === from) skips["refused skips"] += 1;
      });
      const { position, entries } = this.cache();
      if (position.number === from) return;
      this.#note(`skips from frame ${from} to ${position.number}`);
      skips.skips += 1;
      const skipped = truth.frames.slice(from, position.number);
      if (skipped.some(({ kind }) => kind === "claim")) skips["skips over a claim"] += 1;
      truth.checkReplica(this.#name, position, entries);
    };
  }

  /** Others write a burst of frames during most pauses, which may be in the middle of an upload. */
  async #useRarely(store: LogStore, catchesUp: boolean): Promise<void> {
    const rng = this.#rng;
    const callers = this.#callers(store, catchesUp);
    const writeAndRest = async (): Promise<void> => {
      this.#failOver = this.#simulation.prepareFailover();
      await callers.write();
      this.#simulation.askForBurst();
      await this.#pause(rng.between(0.15, 0.8) * shortTimes.trustMs);
    };
    for (let left = rng.pick([2, 8]); left > 0 && !store.log.ended.aborted; left -= 1) {
      const call = rng.chance(0.2) ? () => callers.upload(writeAndRest) : writeAndRest;
      await this.#watched(callers.checked(call));
      await this.#watched(callers.checked(() => callers.read()));
    }
    await this.#watched(store.close());
  }

  /** Calls go on while the store closes, as they do in a server that is stopped. */
  async #use(store: LogStore, catchesUp: boolean): Promise<void> {
    const rng = this.#rng;
    const callers = this.#callers(store, catchesUp);
    const over = Promise.withResolvers<void>();
    let left = rng.pick([2, 8, 20, 60]);
    let isClosed = false;
    this.#note(store.capabilities.exclusive ? "owns the log" : "has opened the log");
    const keepCalling = async (pauseMs: number): Promise<void> => {
      while (!isClosed) {
        await this.#watched(callers.call());
        left -= 1;
        if (left <= 0 || store.log.ended.aborted) over.resolve();
        await this.#pause(rng.between(0, left <= 0 ? 1_000 : pauseMs));
      }
    };
    for (let count = rng.pick([1, 2, 3]); count > 0; count -= 1) {
      void keepCalling(rng.pick([300, 3_000, 8_000]));
    }
    // A call that follows another's response at once is the likeliest to read a stale state.
    const { process } = this.#machine;
    const { life } = process;
    const echo = (): void =>
      process.deliver(life, () => isClosed || void this.#watched(callers.call()));
    this.#simulation.listeners.set(this.#name, echo);
    this.burst = () => process.deliver(life, () => void this.#watched(this.#burst(callers)));
    await over.promise;
    this.burst = undefined;
    this.#note("closes");
    await this.#watched(store.close());
    isClosed = true;
  }

  /** With faults of its requests, a burst would take longer than a handle is trusted. */
  async #burst(callers: Callers): Promise<void> {
    const { link } = this.#machine;
    link.isSpared = true;
    await callers.checked(() => callers.burst(this.#rng.pick([70, 70, 100])));
    link.isSpared = false;
  }

  #callers(store: LogStore, catchesUp: boolean): Callers {
    const simulation = this.#simulation;
    const failovers = this.#failovers;
    return new Callers({
      hasFailedOver: () => simulation.failovers !== failovers,
      store,
      catchesUp,
      replica: this.#node.replica,
      oracle: simulation.oracle,
      rng: this.#rng,
      violate: (property, text) => simulation.violate(property, `${this.#name}: ${text}`),
      note: (text) => this.#note(text),
      isExcused: () => this.#machine.isMisled && !simulation.setupBug.excusesNobody,
      pause: (delayMs) => this.#pause(simulation.isFaultFree ? 0 : delayMs),
      newName: () => `body${simulation.count()}`,
    });
  }

  #checkRestart({ owner }: LogOwned): void {
    if (this.#simulation.identity === "nothing" || owner.node.split("/")[0] !== this.#name) return;
    this.#simulation.violate("L10 progress", `${this.#name} waits for its own dead claim`);
  }

  /** The wait that clients get must be the rest of the owner's lease at some moment of the poll. */
  #checkWait({ seen }: LogOwned, sinceMs: number): void {
    const { truth, scheduler, claimMs } = this.#simulation;
    const landedMs = truth.frames[(seen?.frame ?? 0) - 1]?.landedMs;
    if (seen === undefined || landedMs === undefined) return;
    if (this.#simulation.failovers !== this.#failovers) return;
    const isShort = seen.freeInMs < landedMs + claimMs - scheduler.now - storeClockErrorMs;
    // To a machine whose clocks were stopped or slow, the store's has stepped.
    const { clock } = this.#node.requests;
    const step = clock.steps.at(-1);
    const steppedMs = step ? scheduler.now - (clock.wallMs() - step.atMs - step.byMs) : -Infinity;
    // If that machine's clock was ahead, the store's has seemed to catch up with it.
    const caughtUpMs = Number.MAX_SAFE_INTEGER - clock.elapsedMs(0, Number.MAX_SAFE_INTEGER);
    const startMs = Math.max(landedMs + caughtUpMs, steppedMs);
    const isLong =
      seen.freeInMs > startMs + claimMs - Math.max(sinceMs, startMs) + storeClockErrorMs;
    if (!isShort && !isLong) return;
    this.#simulation.violate(
      "L08 time",
      `${this.#name} says the log is free in ${seen.freeInMs} ms`,
    );
  }

  #watched<T>(work: Promise<T>): Promise<T> {
    this.pending.add(work);
    return work.finally(() => this.pending.delete(work));
  }

  #pause(delayMs: number): Promise<void> {
    return this.#node.requests.ports.pause(delayMs);
  }

  #note(text: string): void {
    this.#simulation.note(`${this.#name} ${text}`);
  }
}
