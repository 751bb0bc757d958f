/** One run of the shared log: servers and commands under faults; then all must make progress. */
import { Rng } from "../rng.ts";
import { Scheduler } from "../scheduler.ts";
import type { Replayed } from "../seed-selection.ts";
import { Trace } from "../trace.ts";
import type { Violation } from "../violation.ts";
import { Bucket } from "./bucket.ts";
import { type Cache, Incarnation } from "./incarnation.ts";
import { type LogCode, product } from "./log-code.ts";
import { drawLogFaults, type LogFault, type LogFaults, leaseMs, shortTimes } from "./log-faults.ts";
import { LogTruth } from "./log-truth.ts";
import { Machine, type PauseKind } from "./machine.ts";
import { Oracle } from "./oracle.ts";

/** Seeded bugs that lie outside the log's code. */
export interface SetupBug {
  readonly hasEndlessUploads?: boolean;
  /** All runs of a process use the same writer id. */
  readonly writesUnderName?: boolean;
  /** A cache may have a newer position than records. */
  readonly tearsCaches?: boolean;
  /** An owner's reads must be current even if its clocks have stopped. */
  readonly excusesNobody?: boolean;
}

/** Narrows a run to what a rare bug needs. */
export interface Focus {
  readonly faults: readonly LogFault[];
  readonly serverShare: number;
  readonly failsOver?: boolean;
  readonly hasQuietHost?: boolean;
  readonly shortClaim?: ShortClaim;
  readonly identity?: Identity;
}

/** A claim as PostgreSQL allows it, and the range within which that database's clock steps. */
interface ShortClaim {
  readonly claimMs: number;
  readonly stepMsMax: number;
}

/** What the runs of one server have in common. */
type Identity = "name" | "listener" | "nothing";

export interface LogOptions {
  readonly focus?: Focus | undefined;
  readonly trace?: boolean;
  readonly code?: LogCode;
  readonly setupBug?: SetupBug | undefined;
}

export interface LogReport extends Replayed {
  readonly seed: number;
  readonly counts: Readonly<Record<string, number>>;
}

interface Host {
  readonly name: string;
  readonly machine: Machine;
  readonly isQuiet: boolean;
  life?: Incarnation;
}

const faultyMs = 6 * shortTimes.keepMs;
const roundMs = 4_000;
/** Each burst costs about as much as the rest of a run. */
const burstsMax = 5;
const pauseKinds = ["freeze", "sleep", "clocks-stop"] as const;

/** Reads stop a fifth of a claim early, and a slow clock of the owner uses up half of that. */
const harmlessStepShare = 0.1;

function drawShortClaim(rng: Rng): ShortClaim {
  const claimMs = rng.pick([1_000, 1_000, 2_000, 4_900]);
  return { claimMs, stepMsMax: rng.chance(0.7) ? harmlessStepShare * claimMs : 1_500 };
}

export class LogSimulation {
  readonly rng: Rng;
  readonly scheduler: Scheduler;
  readonly faults: LogFaults;
  readonly bucket: Bucket;
  readonly truth: LogTruth;
  readonly oracle: Oracle;
  readonly code: LogCode;
  readonly setupBug: SetupBug;
  readonly claimMs: number;
  readonly identity: Identity;
  readonly trace: Trace;
  readonly violations: Violation[] = [];
  /** By machine: makes a call there. */
  readonly listeners = new Map<string, () => void>();
  isFaultFree = false;
  /** How often the store has lost its newest objects under running processes. */
  failovers = 0;
  /** What became of the handles that were far behind. */
  readonly skips = {
    skips: 0,
    "skips over a claim": 0,
    "refused skips": 0,
    "failovers in a skip": 0,
  };
  readonly #hosts: readonly Host[];
  readonly #serverShare: number;
  readonly #shortClaim: ShortClaim | undefined;
  readonly #failsOver: boolean;
  /** All that processes have ever left behind, oldest first. */
  readonly #caches: Cache[] = [];
  #setBack: (() => void) | undefined;
  #setBacks = 0;
  #count = 0;
  #bursts = 0;
  #isBurstDue = false;

  constructor(seed: number, options: LogOptions) {
    const rng = new Rng(seed, "log simulation");
    const violate = (property: string, text: string): void => this.violate(property, text);
    this.rng = rng;
    this.code = options.code ?? product;
    this.setupBug = options.setupBug ?? {};
    this.trace = new Trace(options.trace ?? false);
    this.scheduler = new Scheduler(rng.fork("ties"));
    this.faults = drawLogFaults(rng, options.focus?.faults);
    this.bucket = new Bucket(this.scheduler, rng.fork("bucket"));
    const claims = new Rng(seed, "claims");
    if (options.focus) this.#shortClaim = options.focus.shortClaim;
    else if (seed % 5 === 0) this.#shortClaim = drawShortClaim(claims);
    this.claimMs = this.#shortClaim?.claimMs ?? leaseMs;
    if (options.focus) this.identity = options.focus.identity ?? "name";
    else this.identity = claims.pick<Identity>(["name", "name", "listener", "listener", "nothing"]);
    this.#failsOver = options.focus ? options.focus.failsOver === true : seed % 4 === 0;
    this.bucket.isDatabase = this.#failsOver || this.#shortClaim !== undefined;
    this.bucket.listsFromName = this.bucket.isDatabase || seed % 2 === 1;
    this.truth = new LogTruth(this.bucket, violate);
    this.oracle = new Oracle(this.bucket, this.truth, violate);
    this.#serverShare = options.focus?.serverShare ?? rng.pick([0, 0.3, 0.6, 1]);
    const echoShare = rng.pick([0.05, 0.2]);
    this.oracle.onObserved = () => {
      for (const echo of this.listeners.values()) {
        if (rng.chance(echoShare)) this.scheduler.after(rng.between(0, 5), echo);
      }
    };
    const busyHosts = rng.pick([2, 3, 3, 4]);
    const hasQuietHost = options.focus ? options.focus.hasQuietHost === true : seed % 3 === 0;
    this.#hosts = Array.from({ length: busyHosts + Number(hasQuietHost) }, (_, number) => ({
      name: `n${number}`,
      isQuiet: number === busyHosts,
      machine: new Machine(this.scheduler, rng, this.claimMs),
    }));
  }

  /** A number that was not given out before. */
  count(): number {
    this.#count += 1;
    return this.#count;
  }

  note(text: string): void {
    this.trace.note(this.scheduler.now, text);
  }

  violate(property: string, text: string): void {
    this.note(`VIOLATES ${property}: ${text}`);
    this.violations.push({ property, key: "", text, atMs: this.scheduler.now });
  }

  async work(): Promise<void> {
    if (this.#shortClaim !== undefined) this.#stepStoreClock(this.#shortClaim);
    for (const host of this.#hosts) {
      this.#start(host, undefined);
      this.#round(host);
      const stallOn = (fault: LogFault) => (): void => {
        if (!this.faults.strikes(fault)) return;
        this.#later(0, () => this.#pause(host, this.rng.pick(pauseKinds)));
      };
      host.machine.link.onCreate = stallOn("stalls-in-write");
      host.machine.link.onTurn = stallOn("stalls-in-turn");
    }
    if (this.#failsOver) this.#failOverLater();
    await this.#pass(faultyMs);
  }

  /** Soon a process that can write appends more frames than a quiet one would replay. */
  askForBurst(): void {
    if (this.#isBurstDue || this.#bursts === burstsMax) return;
    this.#isBurstDue = true;
    const begin = (): void => {
      const owner = this.truth.frames.at(-1)?.owner;
      const able = this.#hosts.filter(
        ({ life, machine: { process } }) => process.up && !process.frozen && life?.burst,
      );
      const host = able.find(({ life }) => life?.writer === owner) ?? able[0];
      if (host === undefined) {
        this.#later(1_000, begin);
        return;
      }
      this.#isBurstDue = false;
      this.#bursts += 1;
      host.life?.burst?.();
    };
    this.#later(this.rng.between(0, 3_000), begin);
  }

  /** Returns what makes a database lose all that follows, unless it has lost something since. */
  prepareFailover(): (() => void) | undefined {
    if (!this.#failsOver) return undefined;
    const putBack = this.oracle.copy(true);
    const losses = this.#setBacks + this.failovers;
    return () => {
      if (this.#setBacks + this.failovers !== losses) return;
      this.note("the store loses its newest objects");
      this.failovers += 1;
      putBack();
    };
  }

  /** After a large step forward, an owner may serve stale reads for the rest of its claim. */
  #stepStoreClock(claim: ShortClaim): void {
    const isAhead = this.bucket.exactClockAheadMs === 0;
    this.bucket.exactClockAheadMs = isAhead ? claim.stepMsMax : 0;
    this.note(`the store's clock is ${this.bucket.exactClockAheadMs} ms ahead`);
    if (isAhead && claim.stepMsMax > harmlessStepShare * claim.claimMs) {
      for (const { machine } of this.#hosts) machine.mislead();
    }
    this.#later(this.rng.between(0, 5 * claim.claimMs), () => this.#stepStoreClock(claim));
  }

  /** The replica that takes over lacks up to a few seconds. */
  #failOverLater(): void {
    this.#later(this.rng.between(0, 4 * leaseMs), () => {
      const failOver = this.prepareFailover();
      this.#later(this.rng.between(0, this.rng.pick([100, 5_000])), () => {
        this.#failOverLater();
        failOver?.();
      });
    });
  }

  /**
   * Once the faults end, the surviving processes must make progress, and so must a new one with any
   * cache.
   */
  async converge(): Promise<void> {
    const { oracle, rng } = this;
    this.isFaultFree = true;
    this.faults.stop();
    for (const host of this.#hosts) {
      host.machine.resume();
      host.machine.link.state = "works";
      if (!host.machine.process.up) this.#start(host, this.#caches.at(-1));
    }
    const before = oracle.counts.acknowledged;
    const hasMoved = (): boolean => oracle.counts.acknowledged > before + 2;
    const begun = this.#hosts.flatMap(({ name, life }) =>
      [...(life?.pending ?? [])].map((work) => ({ name, isOver: () => !life?.pending.has(work) })),
    );
    const hanging = () => begun.find(({ isOver }) => !isOver())?.name;
    await this.#pass(20 * shortTimes.keepMs, () => hasMoved() && hanging() === undefined);
    if (hanging() !== undefined) this.violate("L10 progress", `a call hangs at ${hanging()}`);
    if (!hasMoved()) this.violate("L10 progress", "nothing is acknowledged any more");
    for (const host of this.#hosts) this.#kill(host);
    await this.#pass(4 * shortTimes.keepMs);
    for (const cache of [undefined, this.#caches.at(-1), rng.pick(this.#caches)]) {
      const machine = new Machine(this.scheduler, rng, this.claimMs);
      let outcome: string | undefined;
      oracle.observed = oracle.newest;
      new Incarnation(this, { name: "newcomer", machine, cache }).checkProgress().then(
        () => (outcome = ""),
        (error: unknown) => (outcome = String(error)),
      );
      await this.#pass(leaseMs, () => outcome !== undefined);
      if (outcome !== "") this.violate("L10 progress", `a newcomer: ${outcome ?? "hangs"}`);
    }
  }

  /** What follows a violation would only repeat it. */
  #pass(ms: number, isDone = (): boolean => false): Promise<void> {
    return this.scheduler.run(
      this.scheduler.now + ms,
      () => this.violations.length > 0 || isDone(),
    );
  }

  #start(host: Host, cache: Cache | undefined): void {
    host.machine.process.revive();
    host.life = new Incarnation(this, { ...host, cache });
    const role = this.rng.chance(this.#serverShare) ? "server" : "command";
    void host.life.run(host.isQuiet ? "quiet" : role);
  }

  /** Returns the cache that it leaves. */
  #kill({ name, machine, life }: Host): Cache | undefined {
    if (!machine.process.up || life === undefined) return undefined;
    this.note(`${name} is killed`);
    machine.process.kill();
    machine.resume();
    const cache = life.cache();
    const isTorn = this.setupBug.tearsCaches === true && this.#caches.length > 0;
    this.#caches.push(
      isTorn ? { ...this.rng.pick(this.#caches), position: cache.position } : cache,
    );
    return this.#caches.at(-1);
  }

  /** It comes back with its own cache, an older one, another machine's, or none. */
  #crash(host: Host, downMs: number): void {
    const own = this.#kill(host);
    if (own === undefined) return;
    const cache = [own, own, this.rng.pick(this.#caches), undefined][this.rng.below(4)];
    this.#later(downMs, () => this.#start(host, cache));
  }

  #round(host: Host): void {
    this.#later(this.rng.between(0, 2 * roundMs), () => {
      if (host.machine.process.up) this.#strike(host);
      this.#round(host);
    });
  }

  #strike(host: Host): void {
    const { rng, faults } = this;
    const { machine, name } = host;
    const longMs = this.#longMs();
    for (const how of pauseKinds) if (faults.strikes(how)) this.#pause(host, how);
    if (!machine.process.frozen && faults.strikes("wall-set")) {
      machine.setWall(rng.pick([-1, 1]) * rng.pick([5_000, 60_000, 86_400_000]));
    }
    for (const state of ["cut", "crawls"] as const) {
      if (machine.link.state !== "works" || !faults.strikes(`link-${state}`)) continue;
      this.note(`${name} link: ${state}`);
      machine.link.state = state;
      const lastsMs = state === "cut" ? longMs : 2 * shortTimes.keepMs;
      this.#later(lastsMs, () => (machine.link.state = "works"));
    }
    if (faults.strikes("crash")) this.#crash(host, rng.pick([0, 500, longMs]));
    if (rng.chance(0.05)) this.#setBack = this.oracle.copy();
    if (this.#setBack !== undefined && faults.strikes("set-back")) {
      this.note("the store is set back");
      for (const one of this.#hosts) this.#crash(one, leaseMs + rng.between(0, leaseMs));
      this.#setBack();
      this.#setBacks += 1;
    }
  }

  #pause({ name, machine }: Host, how: PauseKind): void {
    const { life, up, frozen } = machine.process;
    if (!up || frozen) return;
    this.note(`${name} stands still: ${how}`);
    machine.pause(how);
    this.#later(this.#longMs(), () => machine.process.isAlive(life) && machine.resume());
  }

  /** Up to what would be three hours with the usual times. */
  #longMs(): number {
    const { claimMs } = this;
    return this.rng.between(0, this.rng.pick([claimMs, 3 * claimMs, 3 * shortTimes.keepMs]));
  }

  #later(delayMs: number, run: () => unknown): void {
    this.scheduler.after(delayMs, () => this.isFaultFree || run());
  }
}

/** Runs one seed to its end and checks it. */
export async function runLogSeed(seed: number, options: LogOptions = {}): Promise<LogReport> {
  const simulation = new LogSimulation(seed, options);
  await simulation.work();
  if (simulation.violations.length === 0) await simulation.converge();
  const { violations, trace, truth, oracle, failovers, skips, bucket } = simulation;
  const { frames, ghosts, checkpoints } = truth;
  return {
    seed,
    violations: violations.slice(0, 1),
    traceHash: trace.hash,
    trace: trace.lines,
    counts: {
      frames: frames.length,
      ghosts,
      checkpoints,
      failovers,
      "short claims": frames.filter(({ claim }) => claim && claim.leaseMs < leaseMs).length,
      ...oracle.counts,
      ...bucket.turns.counts,
      ...skips,
    },
  };
}
