/** The programs of a run, and the faults that strike between their steps. */
import type { Rng } from "../rng.ts";
import { Program } from "./program.ts";
import { deciderNames, furtherNames, type Role, type Stage, storeNames } from "./stage.ts";
import type { StepTrouble } from "./troubles.ts";
import { work } from "./workload.ts";

/** The probability of a fault after a step that the seed has in focus, and after any other. */
const inFocus = 0.25;
const elsewhere = 0.004;

/** A longer freeze outlasts a lease, then recovery's pauses, then the database's patience. */
const freezesMs = [500, 4_000, 15_000, 25_000, 45_000];

/** Long enough for recovery to see a participant twice, finish it, and delete its row. */
const recoveryMs = 20_000;

function* drawRoles(rng: Rng): Generator<Role> {
  const further = furtherNames.slice(0, rng.pick([0, 1, 2, 2]));
  const stores = storeNames.slice(0, rng.pick([1, 2, 2]));
  const deciders = deciderNames.slice(0, rng.pick([1, 1, 2]));
  // Each application has one program that can recover everything.
  for (const decider of deciders) yield { decider, stores, further };
  for (let more = rng.pick([1, 2, 3]); more > 0; more -= 1) {
    yield {
      decider: "shop",
      stores: rng.pick([stores, stores, stores.toReversed(), stores.slice(0, 1)]),
      further: rng.pick([further, further, further.slice(0, 1), []]),
    };
  }
}

export class Fleet {
  /** The current life of each program. */
  readonly programs: Program[] = [];
  readonly #stage: Stage;
  #lives = 0;
  /** How many more programs may freeze for good. */
  #abandonments: number;

  constructor(stage: Stage) {
    const { rng, plan } = stage;
    this.#stage = stage;
    this.#abandonments = rng.chance(0.3) ? 1 : 0;
    for (const role of plan.roles ?? drawRoles(rng)) this.#start(this.programs.length, role);
  }

  /** The roles that can recover everything. */
  get completeRoles(): readonly Role[] {
    const roles = this.programs.map(({ role }) => role);
    return deciderNames.flatMap((name) => roles.find(({ decider }) => decider === name) ?? []);
  }

  #start(slot: number, role: Role): void {
    const { rng, plan, oracle } = this.#stage;
    this.#lives += 1;
    const program = new Program(this.#stage, `p${slot + 1}.${this.#lives}`, role);
    this.programs[slot] = program;
    const script = slot === 0 ? this.#scriptFor(program) : undefined;
    program.onStep = (step, hasFailed) => {
      script?.(hasFailed ? `${step} fails` : step);
      if (this.#stage.isHealed || plan.enabled.length === 0) return;
      // Idle programs list all the time, so these steps are many.
      const share = step.startsWith("list") ? 0.2 : 1;
      if (!rng.chance(plan.focus.includes(step) ? inFocus * share : elsewhere)) return;
      const trouble = rng.pick(plan.enabled);
      this.#stage.troubles.count(trouble);
      this.#stage.note(
        `! after ${step} of ${program.name}: ${this.#strike(trouble, program, slot)}`,
      );
    };
    work(this.#stage, program).catch((error: unknown) => oracle.crashed(error));
  }

  /** Follows a program's steps, and freezes it where the plan says. */
  #scriptFor(program: Program): (step: string) => void {
    const { plan, scheduler } = this.#stage;
    const { freezesAfter = [] } = plan;
    let next = 0;
    return (step) => {
      if (this.#stage.isHealed || step !== freezesAfter[next]) return;
      next = (next + 1) % freezesAfter.length;
      if (next > 0) return;
      this.#stage.note(`! after ${step} of ${program.name}: it freezes for ${recoveryMs} ms`);
      program.process.freeze();
      scheduler.after(recoveryMs, () => program.thaw());
    };
  }

  /** Returns what has happened. */
  #strike(trouble: StepTrouble, program: Program, slot: number): string {
    const { rng, scheduler, stores, databases } = this.#stage;
    const forMs = Math.round(rng.between(0.5, 1) * rng.pick(freezesMs));
    const store = rng.pick(program.role.stores);
    const name = rng.pick([program.role.decider, ...program.pools.keys()]);
    switch (trouble) {
      case "program-killed":
        program.kill();
        scheduler.after(rng.between(0, 8_000), () => this.#start(slot, program.role));
        return "it is killed";
      case "program-frozen":
        program.process.freeze();
        if (this.#abandons(program)) return "it freezes for good";
        scheduler.after(forMs, () => program.thaw());
        return `it freezes for ${forMs} ms`;
      case "program-clock-set":
        program.hardware.jump(rng.pick([-1, 1]) * forMs);
        return `its clock is set by ${forMs} ms`;
      case "server-crashed": {
        const node = rng.pick(stores[store].nodes);
        if (node.process.up) node.crash();
        scheduler.after(forMs / 2, () => node.process.up || node.restart());
        return `${node.name} is down for ${forMs / 2} ms`;
      }
      case "database-crashed":
        databases[name].crash();
        scheduler.after(forMs, () => databases[name].restart());
        return `${name} is down for ${forMs} ms`;
      case "database-frozen":
        databases[name].frozenUntilMs = scheduler.now + forMs;
        return `${name} freezes for ${forMs} ms`;
      case "pool-misled":
        return this.#mislead(forMs);
      case "pool-at-copy":
        return this.#leadToCopy(rng.pick([program, rng.pick(this.programs)]), forMs);
    }
  }

  #abandons({ role }: Program): boolean {
    if (this.#abandonments === 0 || this.completeRoles.includes(role)) return false;
    this.#abandonments -= 1;
    return true;
  }

  /**
   * Leads a program's new connections to a dump that is restored now. The oracle knows only the
   * originals, so the program recovers and looks outcomes up there, but begins nothing.
   */
  #leadToCopy(program: Program, forMs: number): string {
    const { rng, scheduler, databases } = this.#stage;
    const [name, pool] = rng.pick([...program.pools]);
    pool.database = Object.assign(databases[name].copy("copy"), { takesPrograms: false });
    scheduler.after(forMs, () => Object.assign(pool, { database: databases[name] }));
    return `the pool of ${program.name} leads to a copy of ${name} for ${forMs} ms`;
  }

  /** Leads the new connections of some program to a standby, or to another database. */
  #mislead(forMs: number): string {
    const { rng, scheduler, databases } = this.#stage;
    const program = rng.pick(this.programs);
    const [name, pool] = rng.pick([...program.pools]);
    const others = Object.values(databases).filter((other) => other.name !== name);
    const other = rng.chance(0.4) ? databases[name].standby() : rng.pick(others);
    pool.database = other;
    scheduler.after(forMs, () => Object.assign(pool, { database: databases[name] }));
    const what = other.isStandby ? "a standby" : other.name;
    return `the pool of ${program.name} leads to ${what} in place of ${name} for ${forMs} ms`;
  }
}
