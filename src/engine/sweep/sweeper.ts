/**
 * Background clean-up, never needed for correctness. Visits everything in the store, phase by phase
 * and a page at a time. A run ends when its budget is spent, and the next one resumes where it
 * stopped.
 */

import type { Clock, Monotonic } from "../ports/clock.ts";
import type { EnginePorts } from "../ports/engine-ports.ts";
import type { Meter } from "../ports/metrics.ts";
import type { NamedObject } from "../ports/store.ts";
import { callStore, isDamage } from "../store-failure.ts";

/** Names read per page. */
const pageSize = 256;

/** Max orphan candidates tracked; the rest wait for a later run. */
const orphanCandidatesMax = 100_000;

export interface SweepBudget {
  /** Max objects to visit in this run. */
  readonly opsMax: number;
  /** Checked before every object; ends the run when aborted. */
  readonly signal: { readonly aborted: boolean } | undefined;
  /** Milliseconds after which the run ends; none when absent. */
  readonly runtimeMsMax?: number;
}

/** What a run has done so far. */
export interface SweepRun {
  /** Records and objects examined. The name is a field of the log event. */
  looked: number;
  expiredCleared: number;
  orphansDeleted: number;
}

export interface SweepSummary extends Readonly<SweepRun> {
  /** True when the run reached the end of the last phase rather than of its budget. */
  readonly complete: boolean;
}

/** Sweeps the records, or the bodies, under one name prefix. */
export type SweepPhase =
  | {
      readonly prefix: string;
      readonly record: (object: NamedObject, run: SweepRun) => Promise<void>;
    }
  | {
      readonly prefix: string;
      /** Sweeps one body; `page` is a cache shared by the calls for one page. */
      readonly body: (name: string, run: SweepRun, page: PageMemory) => Promise<void>;
    };

/** Objects that records point at, by the names of the records. */
export type PageMemory = Map<string, ReadonlySet<string>>;

/**
 * Tracks unreferenced objects. One may have been written just before the record that will reference
 * it, so it is deleted only when seen unreferenced twice, far enough apart.
 */
export class Orphans {
  readonly #clock: Clock;
  readonly #since = new Map<string, Monotonic>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** True if the object was first seen unreferenced `ageMs` ago or more; else tracks it. */
  isOld(name: string, ageMs: number): boolean {
    const now = this.#clock.monotonicMs();
    const since = this.#since.get(name);
    if (since !== undefined) return now - since >= ageMs;
    if (this.#since.size < orphanCandidatesMax) this.#since.set(name, now);
    return false;
  }

  /** Stops tracking an object that was deleted or is referenced after all. */
  forget(name: string): void {
    this.#since.delete(name);
  }
}

export class Sweeper {
  readonly #ports: Pick<EnginePorts, "store" | "clock" | "telemetry">;
  readonly #meter: Meter;
  readonly #phases: readonly SweepPhase[];
  #at = 0;
  #cursor: string | undefined;

  constructor(
    ports: Pick<EnginePorts, "store" | "clock" | "telemetry">,
    meter: Meter,
    phases: readonly SweepPhase[],
  ) {
    this.#ports = ports;
    this.#meter = meter;
    this.#phases = phases;
  }

  async sweep({ opsMax, signal, runtimeMsMax }: SweepBudget): Promise<SweepSummary> {
    const { clock } = this.#ports;
    const startedMs = clock.monotonicMs();
    const lateMs = startedMs + (runtimeMsMax ?? Number.POSITIVE_INFINITY);
    const isOver = (): boolean => signal?.aborted === true || clock.monotonicMs() >= lateMs;
    const run: SweepRun = { looked: 0, expiredCleared: 0, orphansDeleted: 0 };
    let result = "error";
    try {
      const complete = await this.#run(run, opsMax, isOver);
      if (complete) result = "complete";
      else if (signal?.aborted === true) result = "activity";
      else result = isOver() ? "budget_runtime" : "budget_ops";
      this.#meter.observe("sweeper.idle.ops", [result], run.looked);
      return { ...run, complete };
    } finally {
      this.#meter.count("sweeper.idle.run", [result]);
      this.#meter.observe("sweeper.idle.duration_ms", [result], clock.monotonicMs() - startedMs);
    }
  }

  /** True when the last phase was finished. */
  async #run(run: SweepRun, opsMax: number, isOver: () => boolean): Promise<boolean> {
    for (let phase = this.#phases[this.#at]; phase !== undefined; phase = this.#phases[this.#at]) {
      if (run.looked >= opsMax || isOver()) return false;
      const limit = Math.min(pageSize, opsMax - run.looked);
      if (await this.#page(phase, run, limit, isOver)) this.#at += 1;
    }
    // If re-encryption fails, perhaps for lack of space, the next run starts with the other phases.
    this.#at = 0;
    const isDone = await this.#reencrypt(run, opsMax, isOver);
    if (!isDone) this.#at = this.#phases.length;
    return isDone;
  }

  /** The last phase: re-encrypts what depends on a retired storage key. True if nothing is left. */
  async #reencrypt(run: SweepRun, opsMax: number, isOver: () => boolean): Promise<boolean> {
    const { store, telemetry } = this.#ports;
    const { encryption } = store;
    while (encryption !== undefined && encryption.retiredKeysInUse() > 0) {
      if (run.looked >= opsMax || isOver()) return false;
      const limit = Math.min(pageSize, opsMax - run.looked);
      const { looked, damage, isLast } = await callStore(() => encryption.reencrypt(limit, isOver));
      run.looked += looked;
      for (const error of damage) {
        telemetry.warn("server.lifecycle.core", "sweeper.damaged", { error });
      }
      if (!isLast) continue;
      const unused = encryption.keys.retired.map(({ id }) => id).join(",");
      telemetry.info("storage.backend.core", "storage.rotation.done", { unused_key_ids: unused });
    }
    return true;
  }

  /** True when it was the last page of the phase. */
  async #page(
    phase: SweepPhase,
    run: SweepRun,
    limit: number,
    isOver: () => boolean,
  ): Promise<boolean> {
    const { store } = this.#ports;
    const options = { after: this.#cursor, limit };
    if ("record" in phase) {
      const { objects, more } = await callStore(() => store.scan(phase.prefix, options));
      for (const object of objects) {
        if (isOver()) return false;
        await this.#skipDamaged(object.name, run, () => phase.record(object, run));
        this.#cursor = object.name;
      }
      if (!more) this.#cursor = undefined;
      return !more;
    }
    const { names, next } = await callStore(() => store.listStreams(phase.prefix, options));
    const page: PageMemory = new Map();
    for (const name of names) {
      // An interrupted page is repeated from its start, which is harmless.
      if (isOver()) return false;
      await this.#skipDamaged(name, run, () => phase.body(name, run, page));
    }
    this.#cursor = next;
    return next === undefined;
  }

  /**
   * Logs and skips a damaged object. If it ended the run, every run would end there, and the
   * objects after it would never be swept.
   */
  async #skipDamaged(name: string, run: SweepRun, sweepOne: () => Promise<void>): Promise<void> {
    run.looked += 1;
    try {
      await sweepOne();
    } catch (error) {
      if (!isDamage(error)) throw error;
      const fields = { name, error: String(error) };
      this.#ports.telemetry.warn("server.lifecycle.core", "sweeper.damaged", fields);
    }
  }
}
