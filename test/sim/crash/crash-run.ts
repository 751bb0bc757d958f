/**
 * One run of the test transaction with crashes. The first process runs the transaction and dies at
 * a given point of its writes; each later one dies at a point of its recovery; the last one
 * survives. Nothing is random, so the list of deaths replays a run.
 */
import { Faults } from "../faults.ts";
import type { Mutant } from "../mutant.ts";
import { SimNode } from "../node.ts";
import { Rng } from "../rng.ts";
import { Scheduler } from "../scheduler.ts";
import { SplitCommits } from "../split-commits.ts";
import { StoreTruth } from "../store-truth.ts";
import { realThresholds } from "../thresholds.ts";
import { Trace } from "../trace.ts";
import { atomicityViolations, effectsOf, leftovers, snapshotOf } from "./checks.ts";
import {
  isCommit,
  leaseSeconds,
  prepareData,
  runTransaction,
  type TxnEnd,
  type TxnProgress,
} from "./transaction.ts";

export interface CrashMode {
  readonly exclusive: boolean;
  readonly end: TxnEnd;
  /** Downtime after each death. */
  readonly downMs: number;
  /** Lowers the real limit, and gives the transaction more participants than fit into a batch. */
  readonly batchStepsMax?: number;
}

/** A crash at the `at`-th point; unsynced writes are either lost or kept. */
export interface Death {
  readonly at: number;
  readonly unsynced: "lost" | "kept";
}

export interface CrashReport {
  readonly violations: readonly string[];
  /** Crash points that the last process passed: the candidates for the next death. */
  readonly points: number;
  /** What the first death left in the store; "" without one. */
  readonly left: string;
  /** True when the transaction was committed in the end. */
  readonly committed: boolean;
  /** True if that commit was applied in several batches. */
  readonly isSplit: boolean;
}

const decisionRetentionSeconds = 3_600;
/** Longer than the transaction's leases. */
const leasesOverMs = 2 * 60_000;
/** Longer than the ages at which the sweepers delete orphans. */
const orphanMs = 20 * 60_000;
const queueOrphanMs = 25 * 3_600_000;
const callMsMax = 60_000;
/** Time for background work after a response: finishing, and deleting unreferenced objects. */
const quietMs = 3_000;

export class CrashRun {
  readonly #mode: CrashMode;
  readonly #scheduler = new Scheduler(new Rng(1, "crash ties"));
  readonly #truth = new StoreTruth();
  readonly #splitCommits = new SplitCommits(this.#truth, this.#scheduler);
  readonly #node: SimNode;
  readonly #violations: string[] = [];
  readonly #progress: TxnProgress = { endRequested: false, endConfirmed: false };
  #counting = false;
  #points = 0;
  #death: Death | undefined;
  #died = false;
  #left = "";

  constructor(mode: CrashMode, mutant?: Mutant) {
    this.#mode = mode;
    const { exclusive, batchStepsMax = realThresholds.batchStepsMax } = mode;
    const rng = new Rng(1, "crash");
    this.#node = new SimNode({
      name: "n0",
      number: 1,
      truth: this.#truth,
      exclusive,
      scheduler: this.#scheduler,
      faults: new Faults(rng, new Map()),
      rng: rng.fork("node"),
      trace: new Trace(false),
      healed: Promise.resolve(),
      onPoint: () => this.#onPoint(),
      clockFaults: false,
      mutant,
      thresholds: { ...realThresholds, batchStepsMax },
      retentionSeconds: decisionRetentionSeconds,
    });
  }

  async run(deaths: readonly Death[]): Promise<CrashReport> {
    await this.#live(() => prepareData(this.#node.engine));
    const before = snapshotOf(this.#truth);
    this.#arm(deaths[0]);
    const { end, batchStepsMax } = this.#mode;
    const isLarge = batchStepsMax !== undefined;
    await this.#live(() => runTransaction(this.#node.engine, { end, isLarge }, this.#progress));
    await this.#quiet();
    for (let life = 1; life <= deaths.length; life += 1) {
      if (!this.#died) return this.#report(`death ${life} never came`);
      await this.#restart();
      this.#arm(deaths[life]);
      if (isLarge) await this.#live(() => this.#readBothKeys());
      if (!this.#died) await this.#recover();
    }
    const points = this.#points;
    this.#counting = false;
    await this.#checkEnd(before);
    return { ...this.#report(), points };
  }

  #report(problem?: string): CrashReport {
    const { committed } = effectsOf(this.#truth);
    if (problem !== undefined) this.#violations.push(problem);
    const isSplit = this.#splitCommits.count > 0;
    return {
      violations: this.#violations,
      points: this.#points,
      left: this.#left,
      committed,
      isSplit,
    };
  }

  #onPoint(): void {
    if (!this.#counting || this.#died) return;
    this.#points += 1;
    if (this.#points !== this.#death?.at) return;
    this.#died = true;
    if (this.#death.unsynced === "kept") this.#truth.sync();
    this.#node.crash();
    if (this.#left === "") this.#left = JSON.stringify([...snapshotOf(this.#truth)]);
  }

  #arm(death: Death | undefined): void {
    this.#counting = true;
    this.#points = 0;
    this.#death = death;
    this.#died = false;
  }

  /** Runs `call` until it ends or the process dies. */
  async #live(call: () => Promise<unknown>): Promise<void> {
    let isDone = false;
    const finish = (error?: unknown): void => {
      isDone = true;
      if (error !== undefined) this.#violations.push(`failed: ${String(error)}`);
    };
    call().then(() => finish(), finish);
    const { now } = this.#scheduler;
    await this.#scheduler.run(now + callMsMax, () => isDone || this.#died);
    if (!isDone && !this.#died) this.#violations.push("never came to an end");
  }

  #quiet(): Promise<void> {
    return this.#scheduler.run(this.#scheduler.now + quietMs, () => this.#died);
  }

  async #restart(): Promise<void> {
    await this.#scheduler.run(this.#scheduler.now + this.#mode.downMs);
    this.#node.restart();
  }

  /** A reader that comes before the recovery must not see half of the commit. */
  async #readBothKeys(): Promise<void> {
    const { engine } = this.#node;
    const a = await engine.describe({ key: "a" });
    const b = await engine.describe({ key: "b" });
    if (a.version > b.version) this.#violations.push("a reader sees a changed, and then b not");
  }

  /** The recovery and sweeping that an idle server does by itself. */
  async #recover(): Promise<void> {
    await this.#live(async () => {
      const { engine } = this.#node;
      await engine.transactions.recovery.started;
      await engine.sweep({ opsMax: 10_000, signal: undefined });
    });
    if (!this.#died) await this.#quiet();
  }

  async #later(ms: number): Promise<void> {
    await this.#scheduler.run(this.#scheduler.now + ms);
    await this.#recover();
  }

  async #checkEnd(before: ReadonlyMap<string, string>): Promise<void> {
    this.#violations.push(...atomicityViolations(this.#truth, this.#options("now"), before));
    const once = snapshotOf(this.#truth);
    this.#node.crash();
    this.#node.restart();
    await this.#recover();
    if (!isSame(once, snapshotOf(this.#truth))) this.#violations.push("recovering again changes");
    await this.#later(leasesOverMs);
    this.#violations.push(...atomicityViolations(this.#truth, this.#options("at the end"), before));
    await this.#later(orphanMs);
    await this.#later(decisionRetentionSeconds * 1000);
    await this.#later(queueOrphanMs);
    this.#violations.push(...leftovers(this.#truth));
  }

  #options(when: "now" | "at the end") {
    const { end, downMs } = this.#mode;
    return {
      when,
      mayCommit: isCommit(end) && this.#progress.endRequested,
      mustCommit: isCommit(end) && this.#progress.endConfirmed,
      messageMayStay: downMs >= leaseSeconds * 1000 && !this.#progress.endConfirmed,
    };
  }
}

function isSame(one: ReadonlyMap<string, string>, other: ReadonlyMap<string, string>): boolean {
  return one.size === other.size && [...one].every(([name, text]) => other.get(name) === text);
}
