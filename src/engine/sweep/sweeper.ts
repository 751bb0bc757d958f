/**
 * Background clean-up, never needed for correctness. Visits everything in the store, phase by phase
 * and a page at a time. A run ends when its budget is spent, and the next one resumes where it
 * stopped.
 */

import type { EnginePorts } from "../../ports/engine-ports.ts";
import type { Meter } from "../../ports/metrics.ts";
import { batchStepsMax, type NamedObject } from "../../ports/store.ts";
import { callStore, deleteUnchanged, isDamage } from "../store-failure.ts";
import type { Orphans } from "./orphans.ts";

/** Names read per page; the expired records of a page are deleted in one batch. */
const pageSize = batchStepsMax;

type SweepPorts = Pick<EnginePorts, "store" | "clock" | "telemetry"> & {
  readonly batchStepsMax: number;
};

/** As in metrics: "transparent" runs beside calls, and leaves re-encryption to "idle". */
export type RunMode = "idle" | "transparent";

export interface SweepBudget {
  /** Max objects to visit in this run. */
  readonly opsMax: number;
  /** Checked before every object; ends the run when aborted. */
  readonly signal: { readonly aborted: boolean } | undefined;
  /** Milliseconds after which the run ends; none when absent. */
  readonly runtimeMsMax?: number;
  /** Default: "idle". */
  readonly mode?: RunMode;
  /** Visits only the records that do nothing but expire. */
  readonly onlyExpired?: boolean;
}

/** What a run has done so far. */
export interface SweepRun {
  /** Records and objects examined. The name is a field of the log event. */
  looked: number;
  expiredCleared: number;
  /** Bodies and records. */
  orphansDeleted: number;
}

export interface SweepSummary extends Readonly<SweepRun> {
  /** True when the run reached the end of the last phase rather than of its budget. */
  readonly complete: boolean;
  /** True if it found so much to remove that the next run should follow at once. */
  readonly productive: boolean;
}

function summaryOf(run: SweepRun, complete: boolean): SweepSummary {
  const productive = (run.expiredCleared + run.orphansDeleted) * 8 > run.looked;
  return { ...run, complete, productive };
}

/** Records that are simply deleted once they have expired, unless they change meanwhile. */
export interface ExpiryPhase {
  readonly prefix: string;
  isExpired(object: NamedObject, mode: RunMode): boolean | Promise<boolean>;
  onBatch?(count: number, isDeleted: boolean, mode: RunMode): void;
  onFailure?(error: unknown): void;
}

interface BodyPhase {
  readonly prefix: string;
  /** Sweeps one body; `page` is a cache shared by the calls for one page. */
  body(name: string, run: SweepRun, page: PageMemory): Promise<void>;
}

interface RecordPhase {
  readonly prefix: string;
  record(object: NamedObject, run: SweepRun, mode: RunMode): Promise<void>;
  /** Writes together what the records of a page have left to do. */
  endPage?(run: SweepRun): Promise<void>;
}

/** Sweeps the records, or the bodies, under one name prefix. */
export type SweepPhase = ExpiryPhase | RecordPhase | BodyPhase;

/** Where a pass resumes: in the phase with this prefix, after this name or cursor. */
export interface SweepPosition {
  readonly prefix: string;
  readonly after?: string | undefined;
}

/** The state of one run. */
interface Running {
  readonly run: SweepRun;
  readonly mode: RunMode;
  readonly opsMax: number;
  isOver(): boolean;
}

/** Objects that records point at, by the names of the records. */
export type PageMemory = Map<string, ReadonlySet<string>>;

export class Sweeper {
  readonly #ports: SweepPorts;
  readonly #meter: Meter;
  readonly #orphans: Orphans;
  readonly #phases: readonly SweepPhase[];
  #at = 0;
  #cursor: string | undefined;
  #reencryptsNext = false;

  constructor(ports: SweepPorts, meter: Meter, orphans: Orphans, phases: readonly SweepPhase[]) {
    this.#ports = ports;
    this.#meter = meter;
    this.#orphans = orphans;
    // Bodies are listed together: a listing for one prefix may have to read all names for a page.
    const ofBodies = phases.filter((phase) => "body" in phase);
    const body: BodyPhase["body"] = async (name, ...others) =>
      ofBodies.find(({ prefix }) => name.startsWith(prefix))?.body(name, ...others);
    this.#phases = [...phases.filter((phase) => !("body" in phase)), { prefix: "", body }];
  }

  get position(): SweepPosition | undefined {
    return { prefix: this.#phases[this.#at]?.prefix ?? "", after: this.#cursor };
  }

  set position(position: SweepPosition | undefined) {
    const at = this.#phases.findIndex(({ prefix }) => prefix === position?.prefix);
    [this.#at, this.#cursor] = at < 0 ? [0, undefined] : [at, position?.after];
  }

  async sweep(budget: SweepBudget): Promise<SweepSummary> {
    const { opsMax, signal, runtimeMsMax, mode = "idle", onlyExpired = false } = budget;
    const { clock } = this.#ports;
    const startedMs = clock.monotonicMs();
    const lateMs = startedMs + (runtimeMsMax ?? Number.POSITIVE_INFINITY);
    const run: SweepRun = { looked: 0, expiredCleared: 0, orphansDeleted: 0 };
    // A store that takes the whole time to read a page must not keep the pass from advancing.
    const isLate = (): boolean =>
      clock.monotonicMs() >= lateMs && (mode === "idle" || run.looked > 0);
    const isOver = (): boolean => signal?.aborted === true || isLate();
    const running = { run, mode, opsMax, isOver };
    if (mode !== "idle") return summaryOf(run, await this.#visit(running, onlyExpired));
    let result = "error";
    try {
      const complete = await this.#runIdle(running);
      if (complete) result = "complete";
      else if (signal?.aborted === true) result = "activity";
      else result = isOver() ? "budget_runtime" : "budget_ops";
      this.#meter.observe("sweeper.idle.ops", [result], run.looked);
      return summaryOf(run, complete);
    } finally {
      this.#meter.count("sweeper.idle.run", [result]);
      this.#meter.observe("sweeper.idle.duration_ms", [result], clock.monotonicMs() - startedMs);
    }
  }

  /** True when the pass and the re-encryption were finished. */
  async #runIdle(running: Running): Promise<boolean> {
    if (!this.#reencryptsNext && !(await this.#visit(running, false))) return false;
    // If re-encryption fails, perhaps for lack of space, the next run starts with the other phases.
    this.#reencryptsNext = false;
    const isDone = await this.#reencrypt(running);
    this.#reencryptsNext = !isDone;
    return isDone;
  }

  /** True when the last phase was finished. */
  async #visit(running: Running, onlyExpired: boolean): Promise<boolean> {
    const { run, opsMax, isOver } = running;
    for (let phase = this.#phases[this.#at]; phase !== undefined; phase = this.#phases[this.#at]) {
      if (run.looked >= opsMax || isOver()) return false;
      const limit = Math.min(this.#ports.batchStepsMax, opsMax - run.looked);
      const isSkipped = onlyExpired && !("isExpired" in phase);
      if (isSkipped || (await this.#page(phase, running, limit))) this.#at += 1;
    }
    this.#at = 0;
    this.#orphans.endPass();
    this.#reencryptsNext = (this.#ports.store.encryption?.retiredKeysInUse() ?? 0) > 0;
    return true;
  }

  /** The last phase: re-encrypts what depends on a retired storage key. True if nothing is left. */
  async #reencrypt({ run, opsMax, isOver }: Running): Promise<boolean> {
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
  async #page(phase: SweepPhase, running: Running, limit: number): Promise<boolean> {
    if ("body" in phase) return await this.#bodies(phase, running, limit);
    try {
      return await this.#records(phase, running, limit);
    } catch (error) {
      if ("isExpired" in phase) phase.onFailure?.(error);
      throw error;
    }
  }

  async #records(
    phase: ExpiryPhase | RecordPhase,
    { run, mode, isOver }: Running,
    limit: number,
  ): Promise<boolean> {
    const { store } = this.#ports;
    const options = { after: this.#cursor, limit };
    const { objects, more } = await callStore(() => store.scan(phase.prefix, options));
    const expired: NamedObject[] = [];
    let isLast = !more;
    for (const object of objects) {
      if (isOver()) {
        isLast = false;
        break;
      }
      await this.#skipDamaged(object.name, run, async () => {
        if ("record" in phase) await phase.record(object, run, mode);
        else if (await phase.isExpired(object, mode)) expired.push(object);
      });
      this.#cursor = object.name;
    }
    if ("isExpired" in phase && expired.length > 0) {
      // If one record was renewed meanwhile, the whole batch waits for the next pass.
      const isDeleted = await deleteUnchanged(store, expired);
      if (isDeleted) run.orphansDeleted += expired.length;
      phase.onBatch?.(expired.length, isDeleted, mode);
    }
    if ("record" in phase) await phase.endPage?.(run);
    if (isLast) this.#cursor = undefined;
    return isLast;
  }

  async #bodies(phase: BodyPhase, running: Running, limit: number): Promise<boolean> {
    const { run, mode, isOver } = running;
    const { store } = this.#ports;
    // An interrupted page is repeated from its start. Short runs might never get past it, so they
    // take smaller pages and finish them.
    const isShort = mode !== "idle";
    const options = { after: this.#cursor, limit: isShort ? Math.min(limit, pageSize / 4) : limit };
    const { names, next } = await callStore(() => store.listStreams(phase.prefix, options));
    const page: PageMemory = new Map();
    for (const name of names) {
      if (!isShort && isOver()) return false;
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
