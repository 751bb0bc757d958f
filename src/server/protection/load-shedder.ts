/**
 * Samples the load, tracks the state of load shedding, and paces (delays or refuses) calls.
 *
 * A limit that the operator chose always applies, and delays calls by a timer. A default limit
 * applies only while this server has a backlog, and then lets the calls of lease holders go before
 * new work: see docs/decisions/0018-what-default-limits-do.md.
 */

import { setImmediate as nextTurn } from "node:timers/promises";
import { failure } from "../../api/errors.ts";
import type { LeaseAddress, LockdCall } from "../../api/lockd.ts";
import type { QrfState } from "../../api/observation.ts";
import type { Clock, ScheduledCall } from "../../ports/clock.ts";
import type { MachineSample } from "../../ports/metrics.ts";
import type { LogFields, Telemetry } from "../../ports/telemetry.ts";
import type { CallsInFlight, LoadClass } from "./calls-in-flight.ts";
import type { ProtectionCounters } from "./counters.ts";
import {
  type Delays,
  delayMsOf,
  disengaged,
  isPaced,
  type Limits,
  nextStatus,
  type Reading,
} from "./shedding-rules.ts";

/** The server has a backlog ("is backed up") when a call queues this long behind many others. */
const backedUpLagMs = 100;

/**
 * While over a thousand sockets stay readable, Node reads for seconds and runs no timer. So one
 * call in `callsPerSampleCheck` checks whether the sample is `overdueMs` late, and takes it.
 */
const callsPerSampleCheck = 1_024;
const overdueMs = 500;

const sys = "control.qrf.controller";

export interface SheddingOptions {
  /** All limits, and those among them that the operator chose. */
  readonly limits: Limits;
  readonly chosenLimits: Limits;
  readonly delaysMs: Delays;
  readonly hasChosenDelays: boolean;
  /** A call whose delay would be longer is refused. */
  readonly waitMsMax: number;
  readonly recoverySamples: number;
  /** Subtracted from the memory in use on systems that count their caches as used. */
  readonly headroomPercent: number;
  readonly sampleMs: number;
  /** The interval at which samples are logged; 0: never. */
  readonly logMs: number;
}

export interface ShedderDependencies {
  readonly options: SheddingOptions;
  readonly inFlight: CallsInFlight;
  /** Never throws. */
  readonly sampleMachine: () => MachineSample;
  readonly clock: Clock;
  readonly telemetry: Telemetry;
  readonly measures?: ProtectionCounters | undefined;
}

export interface LoadSample {
  readonly machine: MachineSample;
  readonly reading: Reading;
  /** How long the sample was queued, and how many calls arrived meanwhile. */
  readonly lagMs: number;
  readonly queued: number;
}

/** What the operation table says about pacing a call. */
export interface PacedKind {
  readonly load: LoadClass;
  readonly neverShed?: true | undefined;
}

export class LoadShedder {
  readonly #deps: ShedderDependencies;
  readonly #waitQueue = new WaitQueue();
  /** Ends the wait of each call that is being delayed. */
  readonly #delayed = new Set<() => void>();
  #status = disengaged;
  #sample: LoadSample | undefined;
  #arrivals = 0;
  #sampled = { atMs: 0, arrivals: 0 };
  #isPacing = true;
  #timer: ScheduledCall | undefined;
  #loggedAtMs = -Infinity;

  constructor(deps: ShedderDependencies) {
    this.#deps = deps;
  }

  get state(): QrfState {
    return this.#status.state;
  }

  /** The latest sample; undefined during the first interval. */
  get sample(): LoadSample | undefined {
    return this.#sample;
  }

  /** Logs the limits and starts sampling, which keeps no process alive. */
  start(): void {
    if (this.#timer !== undefined) return;
    this.#deps.telemetry.info(sys, "lockd.qrf.limits", limitFields(this.#deps.options));
    this.#sampled = { atMs: this.#deps.clock.monotonicMs(), arrivals: this.#arrivals };
    this.#scheduleSample();
  }

  stop(): void {
    this.endPacing();
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  /** Releases delayed calls and stops pacing: a drain must not wait for them. */
  endPacing(): void {
    this.#isPacing = false;
    for (const end of this.#delayed) end();
  }

  /**
   * A promise that the call must await; undefined if it may proceed at once. The promise rejects
   * with `throttled` if the wait would be too long, and with the signal's reason if the caller
   * aborts.
   */
  pace(kind: PacedKind, request: object, call: LockdCall | undefined): Promise<void> | undefined {
    const { load } = kind;
    this.#arrivals += 1;
    if (this.#arrivals % callsPerSampleCheck === 0) this.#sampleIfOverdue();
    const { state } = this.#status;
    const paced = state === "disengaged" ? undefined : this.#paceEngaged(kind, request, call);
    if (paced === undefined) this.#waitQueue.countBypass();
    this.#deps.measures?.count("lockd.qrf.decision", 1, {
      lockd_qrf_kind: load === "lock" || load === "query" ? load : `queue_${load}`,
      lockd_qrf_state: state,
      lockd_qrf_throttle: String(paced !== undefined),
    });
    return paced;
  }

  #paceEngaged({ load, neverShed }: PacedKind, request: LeaseAddress, call: LockdCall | undefined) {
    const { options } = this.#deps;
    const sample = this.#sample;
    const { state } = this.#status;
    if (!this.#isPacing || sample === undefined) return undefined;
    const { reading } = sample;
    const isChosen = isPaced(load, state, reading, options.chosenLimits);
    if (!isChosen) {
      const holdsLease = (request.leaseId ?? "") !== "";
      if (holdsLease || !isBackedUp(sample)) return undefined;
      if (!isPaced(load, state, reading, options.limits)) return undefined;
    }
    const dueMs = delayMsOf(load, this.#status, reading, options);
    const delayMs = neverShed ? Math.min(dueMs, options.waitMsMax) : dueMs;
    if (delayMs > options.waitMsMax) {
      const details = { retryAfterMs: delayMs, qrfState: state };
      return Promise.reject(failure("throttled", "perimeter defence engaged", details));
    }
    return isChosen || options.hasChosenDelays
      ? this.#delay(delayMs, call)
      : this.#waitInQueue(call);
  }

  async #delay(delayMs: number, call: LockdCall | undefined): Promise<void> {
    const signal = call?.waitSignal ?? call?.signal;
    signal?.throwIfAborted();
    const over = Promise.withResolvers<void>();
    const end = (): void => over.resolve();
    const timer = this.#deps.clock.schedule(delayMs, end);
    signal?.addEventListener("abort", end);
    this.#delayed.add(end);
    await over.promise;
    this.#delayed.delete(end);
    signal?.removeEventListener("abort", end);
    timer.cancel();
    signal?.throwIfAborted();
  }

  async #waitInQueue(call: LockdCall | undefined): Promise<void> {
    await this.#waitQueue.join();
    call?.signal?.throwIfAborted();
  }

  #scheduleSample(): void {
    const { clock, options } = this.#deps;
    const timer = clock.schedule(options.sampleMs, async () => {
      // The sample queues like a call, which measures the backlog in the sockets and the wait
      // queue. It starts at the end of an event loop turn, because most HTTP calls start then too.
      await nextTurn();
      const fromMs = clock.monotonicMs();
      const arrivals = this.#arrivals;
      await this.#waitQueue.join();
      if (this.#timer !== timer) return;
      this.#scheduleSample();
      this.#takeSample(clock.monotonicMs() - fromMs, this.#arrivals - arrivals);
    });
    this.#timer = timer;
  }

  #sampleIfOverdue(): void {
    if (this.#timer === undefined) return;
    const { clock, options } = this.#deps;
    const lagMs = clock.monotonicMs() - this.#sampled.atMs - options.sampleMs;
    if (lagMs >= overdueMs) this.#takeSample(lagMs, this.#arrivals - this.#sampled.arrivals);
  }

  #takeSample(lagMs: number, queued: number): void {
    const { options, inFlight, sampleMachine, clock, telemetry, measures } = this.#deps;
    const machine = sampleMachine();
    const headroom = machine.includesReclaimable ? 0 : options.headroomPercent;
    const reading = {
      ...inFlight.takePeak(),
      memoryPercent: Math.max(0, machine.memoryPercent - headroom),
      rssBytes: machine.rssBytes,
      swapPercent: machine.swapPercent,
      swapBytes: machine.swapBytes,
      cpuPercent: machine.cpuPercent,
      loadMultiplier: machine.windows[0]?.multiplier ?? 0,
    };
    const sample = { machine, reading, lagMs, queued };
    const nowMs = clock.monotonicMs();
    this.#sample = sample;
    this.#sampled = { atMs: nowMs, arrivals: this.#arrivals };
    measures?.count("lockd.lsf.sample", 1, {});
    if (options.logMs > 0 && nowMs - this.#loggedAtMs >= options.logMs) {
      this.#loggedAtMs = nowMs;
      telemetry.trace("control.lsf.observer", "lockd.lsf.sample", sampleFields(sample));
    }
    const from = this.#status.state;
    const limits = isBackedUp(sample) ? options.limits : options.chosenLimits;
    this.#status = nextStatus(this.#status, reading, limits, options.recoverySamples);
    const { state, reason } = this.#status;
    if (state === from) return;
    const labels = { lockd_qrf_from: from, lockd_qrf_to: state, lockd_qrf_reason: reason };
    measures?.count("lockd.qrf.transition", 1, labels);
    const fields = { previous_state: from, reason, ...sampleFields(sample) };
    telemetry[state === "engaged" ? "warn" : "info"](sys, `lockd.qrf.${state}`, fields);
  }
}

/** Lag alone is no backlog: a pause of the process, or one slow call, causes it too. */
function isBackedUp({ lagMs, queued }: LoadSample): boolean {
  return lagMs >= backedUpLagMs && queued > callsPerTurn;
}

/** The name of a measure in the log: `cpu_percent`, `lock_inflight`. */
function fieldOf(measure: string): string {
  const name = measure.replace(/[A-Z]/g, "_$&").toLowerCase();
  return name.includes("_") ? name : `${name}_inflight`;
}

function sampleFields({ machine, reading, lagMs, queued }: LoadSample): LogFields {
  const numbers = Object.entries({ ...reading, lagMs, queuedCalls: queued }).map(
    ([name, value]) => [fieldOf(name), Math.round(value * 10) / 10],
  );
  return { ...Object.fromEntries(numbers), includes_reclaimable: machine.includesReclaimable };
}

/** For each measure that has limits, such as `cpu_percent: "soft 50, hard 85 when backed up"`. */
function limitFields({ limits, chosenLimits, delaysMs, waitMsMax }: SheddingOptions): LogFields {
  const fields = (Object.keys(limits) as (keyof Limits)[]).map((measure) => {
    const texts = (["soft", "hard"] as const).flatMap((level) => {
      const when = chosenLimits[measure][level] > 0 ? "" : " when backed up";
      return limits[measure][level] > 0 ? [`${level} ${limits[measure][level]}${when}`] : [];
    });
    return [fieldOf(measure), texts.join(", ") || undefined];
  });
  return {
    ...Object.fromEntries(fields),
    soft_delay: `${delaysMs.soft_arm}ms`,
    engaged_delay: `${delaysMs.engaged}ms`,
    recovery_delay: `${delaysMs.recovery}ms`,
    max_wait: `${waitMsMax}ms`,
  };
}

/** Calls let through in one turn of the event loop; a few milliseconds of work. */
const callsPerTurn = 64;

/** One queued call is released for this many that bypass the queue, so that it never starves. */
const bypassesPerCall = 4;

/**
 * Releases waiting calls in order, a few in each turn of the event loop. The server never idles
 * while a call waits here, and it reads its sockets between turns, so calls that bypass the queue
 * get ahead. The number of open requests bounds the queue's length.
 */
class WaitQueue {
  readonly #waiting: (() => void)[] = [];
  #bypasses = 0;

  join(): Promise<void> {
    return new Promise((resolve) => {
      if (this.#waiting.push(resolve) === 1) setImmediate(this.#releaseBatch);
    });
  }

  /** Counts a call that bypassed the queue. */
  countBypass(): void {
    if (this.#waiting.length > 0) this.#bypasses += 1;
  }

  readonly #releaseBatch = (): void => {
    const count = Math.max(callsPerTurn, Math.ceil(this.#bypasses / bypassesPerCall));
    this.#bypasses = 0;
    for (const release of this.#waiting.splice(0, count)) release();
    if (this.#waiting.length > 0) setImmediate(this.#releaseBatch);
  };
}
