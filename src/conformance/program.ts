/** A program that can be paused or killed at each step of a commit, by wrapping what it calls. */
import { setImmediate as nextTurn } from "node:timers/promises";
import type { DatabaseAdapter, ResourceManager, Transport } from "../index.ts";
import type { ClientClock } from "../platform/client-ports.ts";

/** The calls after the outcome rows are written. Each participant has a prepare and a report. */
export type Step = "prepare" | "commit" | "look up" | "report";

/** Shorter timers are pauses between attempts; longer ones start renewals and recovery. */
const pauseMsMax = 1_000;

/** An object with the members of `own`, and otherwise those of what `target` returns. */
export function overriding<T extends object>(target: () => T, own: Partial<T>): T {
  return new Proxy(own as T, {
    has: (_, name) => name in target(),
    get(_, name) {
      const owner = Object.hasOwn(own, name) ? own : target();
      const value: unknown = Reflect.get(owner, name);
      return typeof value === "function" ? value.bind(owner) : value;
    },
  });
}

export class Program {
  /** True makes the database's commit succeed, and its response get lost. */
  losesResponse = false;
  /** Pauses take no time on it, and nothing runs in the background unless a case asks for that. */
  readonly clock: ClientClock;
  /** Each ends one transaction that is open, as a database does when its connection closes. */
  readonly #connections = new Set<() => Promise<void>>();
  readonly #calls = new Set<Promise<unknown>>();
  #beforeStep = (_step: Step): Promise<void> | undefined => undefined;

  constructor(wallMs: () => number) {
    let monotonicMs = 0;
    this.clock = {
      wallMs,
      monotonicMs: () => monotonicMs,
      schedule(delayMs, run) {
        const timer = setImmediate(() => {
          if (delayMs > pauseMsMax) return;
          monotonicMs += delayMs;
          run();
        });
        return { cancel: () => clearImmediate(timer) };
      },
    };
  }

  /** Resolves when it has stopped before the `nth` such step, with a function that resumes it. */
  async pauseAt(step: Step, nth: number): Promise<() => void> {
    const reached = Promise.withResolvers<void>();
    const resumed = Promise.withResolvers<void>();
    let seen = 0;
    this.#beforeStep = (next) => {
      if (next !== step || ++seen < nth) return undefined;
      reached.resolve();
      return resumed.promise;
    };
    await reached.promise;
    await this.idle();
    return resumed.resolve;
  }

  /** Resolves when none of its calls is under way, so that its first recovery has ended. */
  async idle(): Promise<void> {
    for (await nextTurn(); this.#calls.size > 0; await nextTurn()) {
      await Promise.allSettled(this.#calls);
    }
  }

  /** Closes its connections. It must be paused or idle, and must not be resumed. */
  async kill(): Promise<void> {
    await Promise.allSettled([...this.#connections].map((close) => close()));
    this.#connections.clear();
  }

  transport(current: () => Transport): Transport {
    const decide: Transport["transactions"]["decide"] = (request, call) => {
      const { decider, state } = request;
      const step = decider === undefined ? undefined : state === "pending" ? "prepare" : "report";
      return this.#call(step, () => current().transactions.decide(request, call));
    };
    const transactions = overriding(() => current().transactions, {
      decide,
      list: (request, call) =>
        this.#call(undefined, () => current().transactions.list(request, call)),
    });
    return overriding(current, { transactions });
  }

  adapter<Handle>(adapter: DatabaseAdapter<Handle>): DatabaseAdapter<Handle> {
    const begin = async () => {
      const open = await adapter.begin();
      const end = this.#connection(() => open.rollback());
      const commit = async (): Promise<void> => {
        await end("commit", () => open.commit());
        if (this.losesResponse) throw new Error("the response to COMMIT was lost");
      };
      const rollback = () => end(undefined, () => open.rollback());
      return overriding(() => open, { commit, rollback });
    };
    const fingerprint = adapter.fingerprint?.bind(adapter);
    return overriding(() => adapter, {
      begin,
      outcome: (...ids) => this.#call("look up", () => adapter.outcome(...ids)),
      rows: (...ids) => this.#call(undefined, () => adapter.rows(...ids)),
      ...(fingerprint && { fingerprint: () => this.#call(undefined, fingerprint) }),
    });
  }

  manager<Handle>(manager: ResourceManager<Handle>): ResourceManager<Handle> {
    const begin = async () => {
      const open = await manager.begin();
      const end = this.#connection(() => open.abort());
      return overriding(() => open, {
        prepare: (...ids) => end("prepare", () => open.prepare(...ids)),
        abort: () => end(undefined, () => open.abort()),
      });
    };
    const isPreparedFor = manager.isPreparedFor?.bind(manager);
    return overriding(() => manager, {
      begin,
      commit: (...ids) => this.#call("report", () => manager.commit(...ids)),
      rollback: (...ids) => this.#call("report", () => manager.rollback(...ids)),
      prepared: (decider) => this.#call(undefined, () => manager.prepared(decider)),
      ...(isPreparedFor && {
        isPreparedFor: (...ids) => this.#call(undefined, () => isPreparedFor(...ids)),
      }),
    });
  }

  /** Notes an open transaction. The result makes the last call on it. */
  #connection(close: () => Promise<void>) {
    this.#connections.add(close);
    return (step: Step | undefined, last: () => Promise<void>) =>
      this.#call(step, () => {
        this.#connections.delete(close);
        return last();
      });
  }

  async #call<T>(step: Step | undefined, work: () => Promise<T>): Promise<T> {
    if (step !== undefined) await this.#beforeStep(step);
    const call = work();
    this.#calls.add(call);
    return await call.finally(() => this.#calls.delete(call));
  }
}
