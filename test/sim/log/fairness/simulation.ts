/**
 * One run of writers with unequal latencies on a shared log whose requests never fail. Every holder
 * must renew in time, every writer must make progress, and a server must get its claim through.
 */
import assert from "node:assert";
import { Rng } from "../../rng.ts";
import { Scheduler } from "../../scheduler.ts";
import type { Replayed } from "../../seed-selection.ts";
import { Trace } from "../../trace.ts";
import type { Violation } from "../../violation.ts";
import { Bucket } from "../bucket.ts";
import { type LogCode, product } from "../log-code.ts";
import { isHint, Member, type Stage } from "./member.ts";
import { type BusyWriter, type Mix, mixOf } from "./mix.ts";

/** A busy writer's call fails after a minute of lost races. */
const progressMsMax = 45_000;
const claimMsMax = 30_000;

/** A run goes on until it has lasted this long or cost so many events, and all have had a turn. */
const usualMs = 40_000;
const usualEvents = 5_000;

export interface FairnessOptions {
  readonly trace?: boolean;
  readonly code?: LogCode;
  /** Instead of the seed's own. */
  readonly mix?: Mix;
  /** Runs for at least this long, whatever that costs. */
  readonly durationMs?: number;
}

export interface FairnessReport extends Replayed {
  readonly seed: number;
  readonly counts: Readonly<Record<string, number>>;
  /** The next three are of the time before a server starts. */
  readonly writesPerSecond: number;
  readonly requestsPerWrite: number;
  readonly longestWriteMs: number;
  readonly longestRenewalMs: number;
  readonly claimMs: number;
}

class FairnessSimulation implements Stage {
  readonly rng: Rng;
  readonly scheduler: Scheduler;
  readonly bucket: Bucket;
  readonly code: LogCode;
  readonly trace: Trace;
  readonly violations: Violation[] = [];
  readonly counts = { hints: 0, "stops with the hint": 0, "stops with the turn": 0 };
  readonly #mix: Mix;
  readonly #writers: readonly { readonly member: Member; readonly plan: BusyWriter }[];
  readonly #holders: readonly Member[];

  constructor(seed: number, options: FairnessOptions) {
    this.rng = new Rng(seed, "fairness");
    this.scheduler = new Scheduler(this.rng.fork("ties"));
    this.code = options.code ?? product;
    this.trace = new Trace(options.trace ?? false);
    const mix = options.mix ?? mixOf(seed);
    this.#mix = mix;
    this.note(JSON.stringify(mix));
    this.bucket = new Bucket(this.scheduler, this.rng.fork("bucket"), 0);
    Object.assign(this.bucket, {
      isDatabase: mix.isDatabase,
      listsFromName: true,
      pageSize: 1_000,
    });
    this.bucket.watchers.push({
      created: ({ name }) => (this.counts.hints += Number(isHint(name))),
      deleted: () => {},
    });
    this.#writers = mix.writers.map((plan, at) => ({
      member: new Member(this, at + 1, plan),
      plan,
    }));
    this.#holders = mix.holders.map((plan, at) => new Member(this, at + 101, plan));
  }

  note(text: string): void {
    this.trace.note(this.scheduler.now, text);
  }

  violate(property: string, text: string): void {
    this.note(`VIOLATES ${property}: ${text}`);
    this.violations.push({ property, key: "", text, atMs: this.scheduler.now });
  }

  /** Returns its figures. */
  async work(durationMs: number | undefined) {
    const { scheduler } = this;
    const writers = this.#writers.map(({ member }) => member);
    const members = [...writers, ...this.#holders];
    const opening = members.map(async (member) => [member, await member.open()] as const);
    const stores = new Map(await this.#finished(Promise.all(opening)));
    const storeOf = (member: Member) => stores.get(member) ?? assert.fail("it was opened");
    for (const member of members) member.requests = 0;
    const fromMs = scheduler.now;
    const fromEvents = scheduler.ran;
    for (const { member, plan } of this.#writers) {
      this.#stopLater(member, plan);
      void member.keepWriting(storeOf(member), plan.thinkMs);
    }
    const keepers = this.#mix.holders.flatMap((plan, at) => {
      const member = this.#holders[at] ?? assert.fail("each holder has a member");
      const store = storeOf(member);
      if (plan.isBusy) void member.keepWriting(store, 0);
      const length = plan.leases ?? 1;
      return Array.from({ length }, (_, number) =>
        member.keepLease(store, plan, `lease ${number}`),
      );
    });
    const isLongEnough = (): boolean =>
      scheduler.now - fromMs >= (durationMs ?? usualMs) ||
      (durationMs === undefined && scheduler.ran - fromEvents >= usualEvents);
    await this.#pass(durationMs ?? usualMs, isLongEnough);
    await this.#awaitProgress();
    for (const keeper of keepers) void keeper.stop();
    const writesMs = members.flatMap((member) => member.writesMs);
    const renewalsMs = this.#holders.flatMap((member) => member.renewalsMs);
    const requests = members.reduce((sum, member) => sum + member.requests, 0);
    return {
      counts: { writes: writesMs.length, renewals: renewalsMs.length },
      writesPerSecond: (1000 * writesMs.length) / (scheduler.now - fromMs),
      requestsPerWrite: requests / writesMs.length,
      longestWriteMs: writesMs.reduce((longest, ms) => Math.max(longest, ms), 0),
      longestRenewalMs: Math.max(0, ...renewalsMs),
    };
  }

  /** Returns how long the claim took; 0 without a server. */
  async startServer(): Promise<number> {
    if (this.#mix.server === undefined || this.violations.length > 0) return 0;
    const server = new Member(this, 201, this.#mix.server);
    server.claim().catch((error: unknown) => this.violate("F03 claim", String(error)));
    await this.#pass(claimMsMax, () => server.writesMs.length > 0);
    if (server.writesMs.length === 0)
      this.violate("F03 claim", `${server.name} cannot claim the log`);
    return server.writesMs[0] ?? 0;
  }

  /** Every holder must have renewed, and every writer that still runs must finish another call. */
  async #awaitProgress(): Promise<void> {
    const waiting = [
      ...this.#writers.map(({ member }) => ({
        member,
        done: member.writesMs,
        before: member.writesMs.length,
      })),
      ...this.#holders.map((member) => ({ member, done: member.renewalsMs, before: 0 })),
    ];
    const starving = () =>
      waiting.find(({ member, done, before }) => member.process.up && done.length === before);
    await this.#pass(progressMsMax, () => starving() === undefined);
    const name = starving()?.member.name;
    if (name !== undefined) this.violate("F02 progress", `${name} finishes no call`);
  }

  #stopLater({ name, link, process }: Member, { fate }: BusyWriter): void {
    if (fate === undefined) return;
    const stop = (what: "hint" | "turn"): void => {
      delete link.onCreate;
      delete link.onTurn;
      this.note(`${name} ${fate} with the ${what}`);
      this.counts[`stops with the ${what}`] += 1;
      if (fate === "dies") process.kill();
      else process.freeze();
      this.scheduler.after(this.rng.between(0, 8_000), () => {
        for (const run of process.thaw()) this.scheduler.after(0, run);
      });
    };
    link.onCreate = (object) => isHint(object) && stop("hint");
    link.onTurn = () => this.rng.chance(0.3) && stop("turn");
  }

  async #finished<Result>(work: Promise<Result>): Promise<Result> {
    let isDone = false;
    const result = work.finally(() => (isDone = true));
    await this.#pass(Infinity, () => isDone);
    return result;
  }

  #pass(ms: number, isDone: () => boolean): Promise<void> {
    return this.scheduler.run(
      this.scheduler.now + ms,
      () => this.violations.length > 0 || isDone(),
    );
  }
}

/** Runs one seed to its end and checks it. */
export async function runFairnessSeed(
  seed: number,
  options: FairnessOptions = {},
): Promise<FairnessReport> {
  const simulation = new FairnessSimulation(seed, options);
  const figures = await simulation.work(options.durationMs);
  const claimMs = await simulation.startServer();
  const { violations, trace, bucket } = simulation;
  const claims = Number(claimMs > 0);
  return {
    ...figures,
    seed,
    claimMs,
    violations: violations.slice(0, 1),
    traceHash: trace.hash,
    trace: trace.lines,
    counts: { ...figures.counts, claims, ...simulation.counts, ...bucket.turns.counts },
  };
}
