/**
 * One machine that sleeps, reboots with a right or wrong clock, has its clock set, and its server
 * paused and killed. Lease holders run elsewhere, by their own clocks, and notice none of that.
 */
import type { AcquireResult } from "../../../src/api/keys.ts";
import type { Engine } from "../../../src/engine/engine.ts";
import { StoreClock } from "../../../src/engine/store-clock/store-clock.ts";
import type { LeaseClock } from "../../../src/platform/lease-clock.ts";
import { ScriptedStore } from "../../support/scripted-store.ts";
import { VirtualMachine } from "../../support/virtual-machine.ts";
import { Rng } from "../rng.ts";
import { Trace } from "../trace.ts";
import type { Violation } from "../violation.ts";
import { type ClockMutant, leaseClockOf } from "./mutants.ts";
import { processClock } from "./paused-process.ts";
import { Periods } from "./periods.ts";

const second = 1_000;
const minute = 60 * second;
const hour = 60 * minute;
const day = 24 * hour;

const eventsMax = 60;
const keys = ["a", "b"] as const;
const wrongByMs = [0, 0, 5 * second, 10 * minute, hour, day, -5 * second, -10 * minute, -day];

/** Leases end on whole seconds, and clock corrections are slewed at 1 %. */
const toleranceMs = 3 * second;
const toleranceShare = 0.02;

interface Held {
  readonly lease: AcquireResult;
  readonly ttlSeconds: number;
  /** In true time: until then no other holder may get the key. */
  validUntilMs: number;
  /** When another owner first asked for the key since the lease was last renewed. */
  requestedAtMs: number | undefined;
  /** True if the clock has stepped back since that renewal, so it may last one more TTL. */
  mayRunAgain?: boolean;
}

class ClockSimulation {
  readonly violations: Violation[] = [];
  readonly trace: Trace;
  readonly machine: VirtualMachine;
  granted = 0;
  delivered = 0;
  pauses = 0;
  /** Only in the seeds whose wall clock is always right. */
  readonly periods: Periods | undefined;
  readonly #rng: Rng;
  readonly #held = new Map<string, Held>();
  /** True times at which messages are due. */
  readonly #due = new Map<string, number>();
  readonly #isLinux: boolean;
  readonly #ClockClass: typeof LeaseClock;
  #engine!: Engine;
  #wallIsRight = true;
  /** Since the last boot. */
  #sleptMs = 0;

  constructor(seed: number, keepTrace: boolean, ClockClass: typeof LeaseClock) {
    this.#ClockClass = ClockClass;
    const rng = new Rng(seed, "clock");
    const machine = new VirtualMachine(new ScriptedStore({ exclusive: rng.chance(0.5) }));
    this.#rng = rng;
    this.machine = machine;
    this.trace = new Trace(keepTrace);
    this.#isLinux = rng.chance(0.7);
    const violate = (name: string, text: string): void => this.#violated("period", name, text);
    this.periods = rng.chance(0.3) ? new Periods({ rng, machine, violate }) : undefined;
  }

  async run(): Promise<void> {
    await this.#start();
    await this.periods?.start(this.#engine);
    for (let event = 0; event < eventsMax; event += 1) {
      await this.#event();
      await this.periods?.use(this.#engine);
    }
    this.#note("the clock is right from now on");
    this.machine.setWall(0);
    this.#wallIsRight = true;
    await this.machine.advance(31 * minute);
    for (const key of keys) await this.#acquire(key);
    // A key that is refused now must be free at the second attempt.
    await this.machine.advance(11 * minute);
    for (const key of keys) await this.#acquire(key);
    await this.#dequeue();
  }

  async #event(): Promise<void> {
    const rng = this.#rng;
    const key = rng.pick(keys);
    const dice = rng.fraction();
    if (dice < 0.3) await this.#acquire(key);
    else if (dice < 0.5) await this.#renew(key);
    else if (dice < 0.58) await this.#enqueue();
    else if (dice < 0.66) await this.#dequeue();
    else if (dice < 0.74) this.#setWall(this.#wrongByMs());
    else if (dice < 0.78) await this.#sleep(rng.between(0, 2 * hour));
    else if (dice < 0.84) await this.#restart();
    else if (dice < 0.88) await this.#reboot(rng.between(5 * second, 2 * day));
    else await this.machine.advance(rng.between(0, rng.pick([second, 40 * second])));
  }

  async #acquire(key: string): Promise<void> {
    const nowMs = this.machine.trueMs;
    const ttlSeconds = this.#rng.pick([5, 30, 60, 600]);
    const before = this.#held.get(key);
    const lease = await this.#engine
      .acquire({ key, owner: "w", ttlSeconds, blockSeconds: -1 })
      .catch(() => undefined);
    this.#note(`acquire ${key} for ${ttlSeconds} s: ${lease === undefined ? "held" : "granted"}`);
    if (lease === undefined) this.#refused(key, before, nowMs);
    else {
      const earlyMs = (before?.validUntilMs ?? 0) - this.machine.trueMs;
      if (earlyMs > 0) this.#violated("one holder", key, `granted ${earlyMs} ms too early`);
      this.granted += 1;
      const validUntilMs = nowMs + sureMs(ttlSeconds);
      this.#held.set(key, { lease, ttlSeconds, validUntilMs, requestedAtMs: undefined });
    }
  }

  /** A key must become free within one lease TTL of the first request for it. */
  #refused(key: string, held: Held | undefined, nowMs: number): void {
    if (held === undefined) this.#violated("free in time", key, "held by nobody");
    else {
      held.requestedAtMs ??= this.machine.trueMs;
      const ttlMs = held.ttlSeconds * second;
      const lateMs = nowMs - held.requestedAtMs - ttlMs * (1 + toleranceShare) - toleranceMs;
      if (lateMs <= 0) return;
      if (held.mayRunAgain) held.requestedAtMs = this.machine.trueMs;
      else this.#violated("free in time", key, `still held ${lateMs} ms too late`);
      held.mayRunAgain = false;
    }
  }

  async #renew(key: string): Promise<void> {
    const held = this.#held.get(key);
    const nowMs = this.machine.trueMs;
    if (held === undefined || nowMs >= held.validUntilMs) return;
    const { ttlSeconds, lease } = held;
    const renewed = await this.#engine
      .keepAlive({ ...lease, ttlSeconds })
      .catch((error: unknown) => error);
    this.#note(`renew ${key}: ${renewed instanceof Error ? renewed.message : "done"}`);
    if (renewed instanceof Error) {
      const isInTime = this.machine.trueMs < held.validUntilMs;
      if (isInTime) this.#violated("one holder", key, `lost: ${renewed.message}`);
      return;
    }
    held.validUntilMs = nowMs + sureMs(ttlSeconds);
    held.requestedAtMs = undefined;
    held.mayRunAgain = false;
  }

  async #enqueue(): Promise<void> {
    const delaySeconds = this.#rng.pick([0, 10, 3_600, 36_000]);
    const request = { queue: "q", delaySeconds };
    const { messageId } = await this.#engine.queues.enqueue(request, Buffer.from("m"));
    this.#note(`enqueue for in ${delaySeconds} s`);
    this.#due.set(messageId, this.machine.trueMs + delaySeconds * second);
  }

  async #dequeue(): Promise<void> {
    const request = { queue: "q", owner: "c", waitSeconds: -1, pageSize: 64 };
    const askedAtMs = this.machine.trueMs;
    const deliveries = await this.#engine.queues.dequeue(request).catch(() => []);
    this.#note(`dequeue: ${deliveries.length}`);
    // A dequeue that runs out of time returns what it has.
    const mayBeShort = this.machine.trueMs - askedAtMs > second;
    for (const delivery of deliveries) {
      await this.#engine.queues.ack(delivery).catch((error: unknown) => {
        const tookMs = this.machine.trueMs - askedAtMs;
        const isInTime = tookMs < sureMs(delivery.visibilityTimeoutSeconds);
        if (isInTime) this.#violated("one holder", delivery.messageId, `lost: ${error}`);
      });
      this.#due.delete(delivery.messageId);
      this.delivered += 1;
    }
    for (const [messageId, dueMs] of this.#due) {
      const lateMs = askedAtMs - dueMs - toleranceMs - 36_000 * second * toleranceShare;
      if (lateMs > 0 && !mayBeShort) this.#violated("in time", messageId, `${lateMs} ms late`);
    }
  }

  #wrongByMs(): number {
    return this.periods === undefined ? this.#rng.pick(wrongByMs) : 0;
  }

  #setWall(aheadMs: number): void {
    this.#note(`clock set to ${aheadMs} ms ahead`);
    this.machine.setWall(aheadMs);
    this.#wallIsRight = aheadMs === 0;
  }

  async #sleep(ms: number): Promise<void> {
    this.#note(`sleeps for ${ms.toFixed(0)} ms`);
    this.#sleptMs += ms;
    await this.machine.sleep(ms);
  }

  /** Half of the pauses are sleeps of the whole machine. */
  #pause(ms: number): void {
    // A period is checked against one moment, which a pause within its calls would blur.
    if (this.periods?.isInUse === true) return;
    const isSleep = this.#rng.chance(0.5);
    this.#note(`${isSleep ? "sleeps" : "is paused"} for ${ms} ms between two clock readings`);
    if (isSleep) this.#sleptMs += ms;
    this.machine.work(ms);
    this.pauses += 1;
  }

  async #restart(): Promise<void> {
    this.#note("killed and started again");
    this.machine.forgetAll();
    await this.#start();
  }

  async #start(): Promise<void> {
    const machine = processClock({
      machine: this.machine,
      ClockClass: this.#ClockClass,
      rng: this.#rng,
      isLinux: this.#isLinux,
      sleptMs: () => this.#sleptMs,
      pause: (ms) => this.#pause(ms),
      violate: (text) => this.#violated("true readings", "the process", text),
    });
    const onStep = (byMs: number): void => {
      // The clock will show the time of a lease's last write again, so the lease may look new.
      if (byMs < 0) for (const held of this.#held.values()) held.mayRunAgain = true;
    };
    const clock = await StoreClock.open({ store: this.machine.store, machine, onStep });
    this.#engine = await this.machine.start(clock);
  }

  async #reboot(offMs: number): Promise<void> {
    const aheadMs = this.#wrongByMs();
    this.#note(`off for ${offMs.toFixed(0)} ms, then ${aheadMs} ms ahead`);
    // A last request, so that the server records its clock before the reboot.
    await this.#engine.status({ key: "a" });
    await this.machine.advance(0);
    // If the clock was wrong before or after, the downtime is unknown.
    if (!this.#wallIsRight || aheadMs !== 0) this.#due.clear();
    await this.machine.reboot(offMs, aheadMs);
    this.#sleptMs = 0;
    this.periods?.poweredOff(offMs);
    this.#wallIsRight = aheadMs === 0;
    await this.machine.advance(this.#rng.between(second, 40 * second));
    await this.#start();
    // The downtime cannot be proven, so leases may keep all of their remaining time.
    for (const held of this.#held.values()) held.requestedAtMs = undefined;
  }

  #note(text: string): void {
    this.trace.note(this.machine.trueMs, text);
  }

  #violated(property: string, key: string, text: string): void {
    this.violations.push({ property, key, text, atMs: this.machine.trueMs });
    this.#note(`VIOLATED ${property}: ${key} ${text}`);
  }
}

/** How long a holder relies on its lease. */
function sureMs(ttlSeconds: number): number {
  return ttlSeconds * second * (1 - toleranceShare) - second;
}

export async function runClockSeed(
  seed: number,
  options: { readonly mutant?: ClockMutant; readonly trace?: boolean } = {},
) {
  const restore = options.mutant?.install?.();
  try {
    const ClockClass = await leaseClockOf(options.mutant);
    const simulation = new ClockSimulation(seed, options.trace === true, ClockClass);
    await simulation.run();
    const { violations, trace, granted, delivered, pauses } = simulation;
    const periods = simulation.periods?.decidedByPowerOff ?? 0;
    const counts = { granted, delivered, pauses, periods };
    return { seed, violations, traceHash: trace.hash, trace: trace.lines, ...counts };
  } finally {
    restore?.();
  }
}
