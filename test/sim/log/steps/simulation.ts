/**
 * The store's clock steps while holders renew, finish or die, and rivals keep asking for what they
 * hold. No request fails. All times of the checks are true times.
 */
import { LockdApiError } from "../../../../src/api/errors.ts";
import type { Engine } from "../../../../src/engine/engine.ts";
import { resolutionMs } from "../../../../src/features/shared-log/storage/log/log-clock.ts";
import { logTimes } from "../../../../src/features/shared-log/storage/log/log-ports.ts";
import { Rng } from "../../rng.ts";
import { Scheduler } from "../../scheduler.ts";
import { Trace } from "../../trace.ts";
import type { Violation } from "../../violation.ts";
import { Bucket } from "../bucket.ts";
import { type LogCode, product } from "../log-code.ts";
import { leaseMs } from "../log-faults.ts";
import type { LogReport } from "../simulation.ts";
import { Member, type Stage } from "./member.ts";
import { firstCalls, payload, type Subject, subjects, ttlSeconds } from "./subjects.ts";

const ttlMs = ttlSeconds * 1_000;
const { trustMs } = logTimes;

/** On both sides of: the smallest step, a claim, a TTL, a late writer, and a stale handle. */
const stepsMs = [1_500, 2_500, 4_000, 8_000, 12_000, 25_000, 35_000, 55_000, 120_000];
const largeStepsMs = [trustMs - 20_000, trustMs + 1_000, 4 * trustMs, 48 * trustMs];

/** What each step may take from a lease, since clocks that differ by less pass for equal. */
const earlyMsMax = 3_000;
/** What each step may add to a lease: rounding, and the pauses between a rival's attempts. */
const lateMsMax = 5_000;

const settings = ["server", "takeover", "programs", "paused program"] as const;

interface Holding {
  /** When the last successful grant or renewal was sent, and when it returned. */
  sentMs: number;
  returnedMs: number;
  state: "held" | "finishing" | "finished" | "abandoned";
}

class StepsSimulation implements Stage {
  readonly rng: Rng;
  readonly scheduler: Scheduler;
  readonly bucket: Bucket;
  readonly code: LogCode;
  readonly trace: Trace;
  readonly violations: Violation[] = [];
  readonly counts: Record<string, number> = {};
  readonly #setting: (typeof settings)[number];
  readonly #hasServer: boolean;
  /** The first is the owner or the holders' program, the second the standby or the rivals'. */
  readonly #members: readonly [Member, Member];
  readonly #stepsMs: readonly number[];
  /** Since when the rivals have been able to ask without a break. */
  #askingSinceMs = 0;
  #hasAsked = false;

  constructor(seed: number, code: LogCode, trace: Trace) {
    const rng = new Rng(seed, "steps of the log's clock");
    this.rng = rng;
    this.code = code;
    this.trace = trace;
    this.scheduler = new Scheduler(rng.fork("ties"));
    this.bucket = new Bucket(this.scheduler, rng.fork("bucket"), 0);
    this.bucket.isDatabase = rng.chance(0.5);
    if (this.bucket.isDatabase) this.bucket.exactClockAheadMs = 0;
    this.#setting = rng.pick(settings);
    this.#hasServer = this.#setting === "server" || this.#setting === "takeover";
    this.#members = [new Member(this, 0), new Member(this, 1)];
    const count = this.#setting === "paused program" ? 0 : rng.pick([1, 1, 2]);
    const draw = (): number => rng.pick([1, 1, -1]) * rng.pick([...stepsMs, ...largeStepsMs]);
    this.#stepsMs = Array.from({ length: count }, draw);
  }

  note(text: string): void {
    this.trace.note(this.scheduler.now, text);
  }

  async run(): Promise<void> {
    const { scheduler } = this;
    const [first, second] = this.#members;
    this.#count(this.#setting);
    if (this.#hasServer) void first.serve(() => {});
    else await first.inline();
    await scheduler.sleep(1_000);
    if (this.#hasServer) void second.serve(() => this.#checkTakeover());
    else await second.inline();
    await scheduler.sleep(1_000);
    await this.#call("holder", (engine) => engine.queues.enqueue({ queue: "ready" }, payload));
    this.#planFaults();
    await Promise.all(subjects.map((subject) => this.#play(subject)));
  }

  /** Leaves out the two cases of a step back that the guarantees exclude. */
  #planFaults(): void {
    const { rng, scheduler } = this;
    const drawMs = (): number => rng.between(0, 1.5 * ttlMs);
    const faultMs = drawMs();
    if (this.#setting === "takeover") scheduler.after(faultMs, () => this.#killOwner());
    if (this.#setting === "paused program") scheduler.after(faultMs, () => this.#pauseRivals());
    const timesMs = this.#stepsMs.map(drawMs).sort((one, other) => one - other);
    // A program that has missed a step forward is like one that starts after the step back.
    const stepsMs = this.#hasServer ? this.#stepsMs : this.#stepsMs.toSorted((a, b) => a - b);
    for (const [index, byMs] of stepsMs.entries()) {
      const atMs = timesMs[index] ?? 0;
      // A step back after an owner's last frame delays the takeover.
      const isNearKill = this.#setting === "takeover" && Math.abs(atMs - faultMs) < 3 * leaseMs;
      if (byMs > 0 || !isNearKill) scheduler.after(atMs, () => this.#step(byMs));
    }
  }

  violate(property: string, text: string): void {
    this.note(`VIOLATES ${property}: ${text}`);
    this.violations.push({ property, key: "", text, atMs: this.scheduler.now });
  }

  #count(name: string): void {
    this.counts[name] = (this.counts[name] ?? 0) + 1;
  }

  #step(byMs: number): void {
    this.note(`the store's clock steps by ${byMs} ms`);
    this.#count(byMs < 0 ? "steps back" : byMs < trustMs ? "steps forward" : "stale handles");
    this.bucket.steppedMs += byMs;
    if (this.rng.chance(0.5)) void this.#askAfterStep();
  }

  /** The first write after a step carries the old time, and yet its lease must reach the caller. */
  async #askAfterStep(): Promise<void> {
    if (this.#hasAsked) return;
    this.#hasAsked = true;
    const [name, ask] = this.rng.pick(Object.entries(firstCalls));
    try {
      await this.#call("holder", ask);
      this.#count("first calls after a step");
    } catch (error) {
      if (!(error instanceof NoResponse)) this.violate("S5 granted", `${name}: ${error}`);
    }
  }

  #killOwner(): void {
    this.note("the owner is killed");
    this.#members[0].machine.process.kill();
    this.#askingSinceMs = Infinity;
  }

  #checkTakeover(): void {
    if (this.#members[0].machine.process.up) this.violate("S3 owner", "a live owner was deposed");
    if (this.#askingSinceMs === Infinity) this.#askingSinceMs = this.scheduler.now;
  }

  /** The time really passes, but to the rivals' machine it looks like a step. */
  #pauseRivals(): void {
    const { machine } = this.#members[1];
    this.note("the rivals' machine is paused");
    machine.pause("clocks-stop");
    this.#askingSinceMs = Infinity;
    this.scheduler.after(this.rng.pick([...stepsMs, trustMs + 1_000]), () => {
      this.note("it resumes");
      machine.resume();
      this.#askingSinceMs = this.scheduler.now;
    });
  }

  async #engineOf(role: "holder" | "rival"): Promise<Engine> {
    const [first, second] = this.#members;
    if (!this.#hasServer) return await (role === "holder" ? first.inline(true) : second.inline());
    const owner = this.#members.find(({ isOwner }) => isOwner);
    if (owner === undefined) throw new NoResponse();
    return owner.served();
  }

  /** @throws NoResponse also if the call's server is killed */
  async #call<T>(role: "holder" | "rival", call: (engine: Engine) => Promise<T>): Promise<T> {
    const result = this.#engineOf(role).then(call);
    const timeout = () => this.scheduler.sleep(3_000).then(() => Promise.reject(new NoResponse()));
    try {
      return await (this.#hasServer ? Promise.race([result, timeout()]) : result);
    } catch (error) {
      throw error instanceof LockdApiError && error.status >= 500 ? new NoResponse() : error;
    }
  }

  async #play(subject: Subject): Promise<void> {
    const { scheduler } = this;
    await scheduler.sleep(this.rng.between(0, 10_000));
    const sentMs = scheduler.now;
    const held = await this.#call("holder", async (engine) => {
      await subject.prepare?.(engine);
      return await subject.hold(engine);
    }).catch((error: unknown) => {
      if (!(error instanceof NoResponse)) this.violate("S5 granted", `${subject.name}: ${error}`);
    });
    if (held === undefined) return;
    this.note(`the ${subject.name} is held`);
    const holding: Holding = { sentMs, returnedMs: scheduler.now, state: "held" };
    const rivalry = this.#rival(subject, holding);
    for (let left = this.rng.below(4); left > 0 && holding.state === "held"; left -= 1) {
      await this.#asHolder(subject, holding, held.renew);
    }
    if (holding.state === "held" && this.rng.chance(0.4)) {
      await this.#asHolder(subject, holding, (engine) => {
        holding.state = "finishing";
        return held.finish(engine);
      });
      holding.state = "finished";
    } else holding.state = "abandoned";
    await rivalry;
  }

  /** The true time until which a holder may rely on its lease. */
  #sureUntilMs({ sentMs }: Holding): number {
    // An idle owner learns of a step from its next frame, which its standby dates too early.
    const takeoverMs = this.#setting === "takeover" ? 0.7 * leaseMs : 0;
    // Even without a step, the clocks of two processes agree only to within the store's resolution.
    const earlyMs = this.#stepsMs.length * earlyMsMax + resolutionMs;
    return sentMs + ttlMs - earlyMs - takeoverMs;
  }

  /** Makes a call at some time within the lease, which must not be refused. */
  async #asHolder(subject: Subject, holding: Holding, call: (engine: Engine) => Promise<unknown>) {
    const { scheduler } = this;
    const untilMs = this.#sureUntilMs(holding) - 1_000;
    await scheduler.sleep(this.rng.between(0, Math.max(0, untilMs - scheduler.now)));
    while (scheduler.now < untilMs && holding.state === "held") {
      const sentMs = scheduler.now;
      try {
        await this.#call("holder", call);
        this.note(`the holder of the ${subject.name} succeeds`);
        this.#count("calls of holders");
        Object.assign(holding, { sentMs, returnedMs: scheduler.now });
        return;
      } catch (error) {
        // After a lost response, the holder of a message lacks its new etag.
        if (error instanceof LockdApiError && error.code === "cas_mismatch") break;
        if (!(error instanceof NoResponse)) {
          return this.violate("S1 one holder", `the ${subject.name} was lost: ${error}`);
        }
        // The call may have taken effect.
        holding.returnedMs = scheduler.now;
        await scheduler.sleep(300);
      }
    }
    if (holding.state === "held") holding.state = "abandoned";
  }

  async #rival(subject: Subject, holding: Holding): Promise<void> {
    const { scheduler } = this;
    const isOver = (): boolean => holding.state === "finishing" || holding.state === "finished";
    while (!isOver()) {
      const sentMs = scheduler.now;
      const isTaken = await this.#call("rival", subject.take).catch((error: unknown) => {
        // The rival itself may now hold it.
        if (error instanceof NoResponse && scheduler.now > this.#sureUntilMs(holding)) {
          holding.returnedMs = scheduler.now;
        }
        return false;
      });
      if (isOver()) return;
      if (isTaken) {
        this.note(`the ${subject.name} is taken`);
        this.#count("taken by rivals");
        const earlyMs = Math.round(this.#sureUntilMs(holding) - scheduler.now);
        if (earlyMs > 0) this.violate("S1 one holder", `the ${subject.name}: ${earlyMs} ms early`);
        holding.state = "abandoned";
        return;
      }
      if (sentMs > this.#freeByMs(holding)) {
        return this.violate("S2 free in time", `the ${subject.name} is still held`);
      }
      await scheduler.sleep(this.rng.between(500, 1_500));
    }
  }

  #freeByMs({ returnedMs }: Holding): number {
    const lateMs = (1 + this.#stepsMs.length) * lateMsMax;
    // A process cannot tell its own pause from a step, so a lease may run once more from its end.
    if (this.#setting === "paused program") {
      return Math.max(returnedMs, this.#askingSinceMs) + ttlMs + lateMs;
    }
    return Math.max(returnedMs + ttlMs, this.#askingSinceMs) + lateMs;
  }
}

/** The store or its server was unavailable, so the call's outcome is unknown. */
class NoResponse extends Error {}

/** Runs one seed to its end and checks it. */
export async function runStepsSeed(
  seed: number,
  options: { readonly trace?: boolean; readonly code?: LogCode } = {},
): Promise<LogReport> {
  const trace = new Trace(options.trace ?? false);
  const simulation = new StepsSimulation(seed, options.code ?? product, trace);
  const { scheduler, violations, counts } = simulation;
  let isDone = false;
  void simulation.run().then(() => {
    isDone = true;
  });
  await scheduler.run(2 * trustMs, () => isDone || violations.length > 0);
  if (!isDone && violations.length === 0) simulation.violate("S4 progress", "the run never ends");
  return { seed, violations, traceHash: trace.hash, trace: trace.lines, counts };
}
