/** One restart of the chaos test: its holders, the moments at which they go on, and its laws. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createClient, type Lockd, StateNotFoundError } from "../../src/index.ts";
import { standsStill, until } from "../support/until.ts";
import type { Machine } from "./restart-machine.ts";
import {
  type CleanUpContext,
  cleanUpPrograms,
  type Library,
  type ProgramContext,
  programs,
  shellScripts,
} from "./restart-programs.ts";

/** These are the moments of the stopped server. In a pair, the other serves while it is away. */
const moments = ["stopping", "away", "back"] as const;
type Moment = (typeof moments)[number];

/** What work does with its signal. */
const reactions = ["stops", "throws", "ignores"] as const;

/** Holders wait 5 s. One that a busy machine has kept waiting nearly as long may lose its work. */
const waitMsMax = 4_000;

export type Libraries = Readonly<Record<"current" | "released", Library>>;

interface Holder {
  readonly name: string;
  /** False if its calls fail at once without a server, so that it may lose its work. */
  readonly waits: boolean;
  readonly moment: Moment;
  /** From that moment until the work had ended or the server was back. */
  readonly waitedMs: Promise<number>;
  /** Resolves at the end of the work, with its error if it has failed. */
  readonly ended: Promise<unknown>;
}

/** Its holders have keys and queues of their own, which no other restart uses. */
export class Round {
  readonly #machine: Machine;
  readonly #number: number;
  readonly #lockd: Lockd;
  readonly #clients: Lockd[] = [];
  readonly #holders: Holder[] = [];
  /** For each call that must fail in the outage, by the name of its holder: whether it has. */
  readonly #doomedCalls = new Map<string, Promise<boolean>>();
  readonly #at = {
    stopping: Promise.withResolvers<void>(),
    away: Promise.withResolvers<void>(),
    back: Promise.withResolvers<void>(),
  };

  constructor(machine: Machine, number: number) {
    this.#machine = machine;
    this.#number = number;
    this.#lockd = createClient(machine.connection);
  }

  /** Resolves when every holder has staged half of its work. */
  async hold(libraries: Libraries): Promise<void> {
    // A clean-up rightly takes effect if it finds a server, as it may while the only one stops.
    // In a pair no call may fail, at any moment.
    const cleanUpMoments = this.#machine.setUp.hasStandby ? moments : (["away"] as const);
    await Promise.all([
      this.#holdInShell(),
      ...Object.entries(libraries).flatMap(([version, library]) =>
        moments.map((moment) => this.#holdInPrograms(library, version, moment)),
      ),
      ...cleanUpMoments.map((moment) => this.#holdInCleanUpPrograms(libraries.current, moment)),
    ]);
  }

  async restart(): Promise<void> {
    const stopped = this.#machine.stopOwner();
    await until(async () => !(await this.#machine.isOwnerReady()));
    this.#at.stopping.resolve();
    await stopped;
    this.#at.away.resolve();
    if (this.#doomedCalls.size > 0) await this.#letCleanUpsBegin();
    await this.#machine.bringBack(endsWithDrain(this.#number + 1));
    this.#at.back.resolve();
  }

  /** @returns the number of holders whose work had to be done @throws with a line for each fault */
  async check(): Promise<number> {
    const faults: string[] = [];
    const owed = new Set<string>();
    const done = new Set<string>();
    for (const { name, waits, moment, ended, waitedMs } of this.#holders) {
      const error = await ended;
      const [a, b] = [await this.#stateOf(`${name}/a`), await this.#stateOf(`${name}/b`)];
      const { from = 100, to = 100 } = { ...a, ...b };
      if (from + to !== 200) faults.push(`${name} has left ${from} and ${to}, after ${error}`);
      if (to === 110) done.add(name);
      if (moment !== "back" && (!waits || (await waitedMs) > waitMsMax)) continue;
      owed.add(name);
      if (error !== undefined) faults.push(`${name} has failed: ${error}`);
      else if (to !== 110) faults.push(`${name} has lost its work`);
    }
    for (const [name, hasFailed] of this.#doomedCalls) {
      if (!(await hasFailed)) faults.push(`${name} has met no outage, so it tests nothing`);
    }
    faults.push(...(await this.#faultsOfJobs({ owed, done })));
    assert(faults.length === 0, [`${this.#machine.setUp.name}:`, ...faults].join("\n"));
    return owed.size;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([this.#lockd, ...this.#clients].map((client) => client.close()));
  }

  /**
   * Keeps the server away until the doomed calls have failed, and the clean-up after each has tried
   * to reach it. Waiting for their end would take so long that a clean-up which wrongly waits for
   * the server would give up. Turns of the event loop are counted, so a stall shortens nothing.
   */
  async #letCleanUpsBegin(): Promise<void> {
    await Promise.all(this.#doomedCalls.values());
    await standsStill(() => undefined);
  }

  /** Each worker has taken its job once, so a job that has failed is still there. */
  async #faultsOfJobs({ owed, done }: Record<"owed" | "done", Set<string>>): Promise<string[]> {
    const faults: string[] = [];
    const left = new Set<string>();
    for await (const { queue, ready, delayed, inFlight, dead } of this.#lockd.queues.list()) {
      if (ready + delayed + inFlight + dead > 0) left.add(queue);
      if (dead > 0) faults.push(`${queue} has made its job a dead letter`);
    }
    for (const { name } of this.#holders.filter(({ name }) => hasJob(name))) {
      if (left.has(name) && owed.has(name)) faults.push(`${name} has not acknowledged its job`);
      if (!left.has(name) && !done.has(name)) faults.push(`${name} has lost its job`);
    }
    return faults;
  }

  #stateOf(key: string): Promise<{ from?: number; to?: number }> {
    return this.#lockd.load<object>(key).catch((error: unknown) => {
      if (error instanceof StateNotFoundError) return {};
      throw error;
    });
  }

  async #newName(words: readonly string[], job: { maxAttempts?: number } = {}): Promise<string> {
    const name = [this.#number, ...words].join("-");
    if (hasJob(name)) await this.#lockd.enqueue(name, "{}", job);
    return name;
  }

  #newClient(library: Library): Lockd {
    const wire = this.#number % 4 < 2 ? "announced" : "never";
    const lockd = library.createClient({ ...this.#machine.connection, wire });
    this.#clients.push(lockd);
    return lockd;
  }

  /** Commands are slow to start, so they take turns: 18 rounds cover all combinations. */
  async #holdInShell(): Promise<void> {
    const [kind, script] = inTurn(Object.entries(shellScripts), this.#number);
    const moment = inTurn(moments, Math.floor(this.#number / 3));
    const name = await this.#newName([kind, moment]);
    const { child, ended } = this.#machine.shell(script, name);
    void this.#at[moment].promise.then(() => child.stdin.end("\n"));
    await this.#add({ name, waits: true, moment, ended }, once(child.stdout, "data"));
  }

  async #holdInPrograms(library: Library, version: string, moment: Moment): Promise<void> {
    const reaction = inTurn(reactions, this.#number);
    for (const [kind, run] of Object.entries(programs)) {
      const lockd = this.#newClient(library);
      const name = await this.#newName([version, kind, reaction, moment]);
      const holding = Promise.withResolvers<void>();
      const pause: ProgramContext["pause"] = async (signal, call) => {
        holding.resolve();
        await this.#at.stopping.promise;
        // Over HTTP, only a response can tell of a drain. The work does not depend on this call.
        if (endsWithDrain(this.#number)) await call().catch(() => {});
        await this.#at[moment].promise;
        if (reaction === "throws") signal.throwIfAborted();
        return reaction === "ignores" || !signal.aborted;
      };
      const ended = errorOf(run({ library, lockd, name, pause }));
      await this.#add({ name, waits: true, moment, ended }, holding.promise);
    }
  }

  async #holdInCleanUpPrograms(library: Library, moment: Moment): Promise<void> {
    // Even a call without a lease waits for a takeover.
    const waits = this.#machine.setUp.hasStandby;
    for (const [kind, run] of Object.entries(cleanUpPrograms)) {
      const lockd = this.#newClient(library);
      const name = await this.#newName(["current", kind, moment], { maxAttempts: 1 });
      const holding = Promise.withResolvers<void>();
      const duringRestart: CleanUpContext["duringRestart"] = (call) => {
        const result = this.#at[moment].promise.then(call);
        const hasFailed = errorOf(result).then((error) => error !== undefined);
        if (!waits) this.#doomedCalls.set(name, hasFailed);
        holding.resolve();
        return result;
      };
      const ended = errorOf(run({ library, lockd, name, duringRestart }));
      await this.#add({ name, waits, moment, ended }, holding.promise);
    }
  }

  async #add(holder: Omit<Holder, "waitedMs">, holding: Promise<unknown>): Promise<void> {
    const waitedMs = this.#at[holder.moment].promise.then(async () => {
      const since = performance.now();
      await Promise.race([holder.ended, this.#at.back.promise]);
      return performance.now() - since;
    });
    this.#holders.push({ ...holder, waitedMs });
    const early = holder.ended.then((error) =>
      assert.fail(`${holder.name} has ended early: ${error}`),
    );
    await Promise.race([holding, early]);
  }
}

export function endsWithDrain(round: number): boolean {
  return round % 2 === 0;
}

function hasJob(name: string): boolean {
  return name.includes("worker");
}

function errorOf(work: Promise<unknown>): Promise<unknown> {
  return work.then(
    () => undefined,
    (error: unknown) => error,
  );
}

function inTurn<T>(choices: readonly T[], turn: number): T {
  return choices[turn % choices.length] as T;
}
