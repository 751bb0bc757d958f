/** The programs of a run, and the troubles that strike at their calls and responses. */

import { callKey } from "./key-calls.ts";
import { holdKey } from "./key-holders.ts";
import { holdMessage } from "./message-holders.ts";
import type { Trouble } from "./plan.ts";
import { Program } from "./program.ts";
import { consume, enqueueBurst } from "./queue-calls.ts";
import { Replica } from "./replica.ts";
import type { Stage } from "./stage.ts";

/** The probability of a trouble at a step that the seed has in focus, and at any other. */
const inFocus = 0.2;
const elsewhere = 0.01;

/** The probability of a failover at a response, in a seed that loses writes. */
const failover = 0.1;

/** Leases last 2 to 6 s. */
const freezesMs = [300, 2_000, 5_000, 9_000, 20_000];

/** Where only restarts happen, they are this far apart, so that no call meets two. */
const restartGapMs = 6_000;

/** What programs do, and how often in a run. */
const tasksOf = {
  keys: { task: callKey, count: 14 },
  enqueues: { task: enqueueBurst, count: 6 },
  jobs: { task: enqueueBurst, count: 3 },
  "key holders": { task: holdKey, count: 12 },
  "message holders": { task: holdMessage, count: 8 },
};

export class Fleet {
  readonly #stage: Stage;
  /** All lives so far. */
  readonly #programs: Program[] = [];
  /** What must end before the run does. */
  readonly #running: Promise<unknown>[] = [];
  readonly #replica: Replica | undefined;
  #tasksLeft: number;
  #nextRestartMs = 0;

  constructor(stage: Stage) {
    this.#stage = stage;
    this.#replica = stage.plan.losesWrites ? new Replica(stage) : undefined;
    this.#tasksLeft = tasksOf[stage.plan.workload].count;
    for (let count = stage.rng.pick([2, 2, 3]); count > 0; count -= 1) this.#start();
  }

  /** Resolves when each task is done, or its program is dead. */
  async finished(): Promise<void> {
    while (this.#running.length > 0) await Promise.all(this.#running.splice(0));
  }

  /** Closes the programs that are left. */
  async close(): Promise<void> {
    for (const program of this.#programs) {
      program.clock.schedule(0, () => this.#await(program, program.close()));
      this.#await(program, program.sleep(1));
    }
    await this.finished();
  }

  #await(program: Program, work: Promise<unknown>): void {
    if (!program.isAlive) return;
    const death = new Promise<void>((resolve) => program.process.onDeath(resolve));
    const ended = work.catch((error: unknown) => this.#stage.oracle.crashed(error));
    this.#running.push(Promise.race([ended, death]));
  }

  #start(): void {
    const stage = this.#stage;
    const { workload } = stage.plan;
    const program = new Program(stage, `p${this.#programs.length + 1}`);
    this.#programs.push(program);
    program.onStep = (step, moment) => this.#atStep(program, step, moment);
    if (workload === "jobs") consume(stage, program);
    const { task } = tasksOf[workload];
    for (let loops = program.rng.pick([1, 2]); loops > 0; loops -= 1) {
      this.#await(program, this.#work(program, task));
    }
  }

  async #work(program: Program, task: typeof callKey): Promise<void> {
    while (true) {
      await program.sleep(program.rng.between(0, program.rng.pick([5, 1_500])));
      if (!program.isWorking || this.#tasksLeft === 0) return;
      this.#tasksLeft -= 1;
      await task(this.#stage, program);
    }
  }

  #atStep(program: Program, step: string, moment: "call" | "response"): void {
    const stage = this.#stage;
    const { rng, plan } = stage;
    if (this.#replica && !stage.isHealed && moment === "response" && rng.chance(failover)) {
      this.#replica.takeOver();
    }
    if (stage.isHealed || plan.troubles.length === 0) return;
    if (!program.isAlive || program.process.frozen) return;
    if (!rng.chance(plan.focus.includes(step) ? inFocus : elsewhere)) return;
    const trouble = rng.pick(plan.troubles);
    const strike = (): void => {
      if (stage.isHealed || !program.isAlive) return;
      stage.note(`! at the ${moment} of ${step}, ${program.name} is ${trouble}`);
      this.#strike(trouble, program);
    };
    // Only a freeze can come in the midst of the library's own code.
    if (trouble === "frozen") strike();
    else if (moment === "call") program.clock.schedule(rng.between(0, 4), strike);
    else if (trouble === "killed" || rng.chance(0.5)) strike();
    else void afterMicrotasks(rng.below(40)).then(strike);
  }

  #strike(trouble: Trouble, program: Program): void {
    const { rng, scheduler, oracle } = this.#stage;
    if (trouble === "drained" && program.consumers === undefined) return;
    oracle.count(trouble);
    switch (trouble) {
      case "frozen":
        program.process.freeze();
        scheduler.after(rng.between(0.5, 1) * rng.pick(freezesMs), () => program.thaw());
        return;
      case "aborted":
        program.abort();
        return;
      case "closed":
        if (program.isWorking) this.#replace();
        this.#await(program, program.close());
        return;
      case "drained":
        this.#await(program, this.#drain(program));
        return;
      case "killed":
        if (program.isWorking) this.#replace();
        program.process.kill();
        return;
      case "evicted":
        this.#evict(program);
        return;
      case "server drained":
        this.#drainServer();
        return;
    }
  }

  #replace(): void {
    const { scheduler, rng } = this.#stage;
    this.#running.push(scheduler.sleep(rng.between(0, 2_000)).then(() => this.#start()));
  }

  async #drain(program: Program): Promise<void> {
    const { consumers } = program;
    program.consumers = undefined;
    await consumers?.drain({ timeoutMs: program.rng.pick([0, 1_000, 30_000]) });
    if (program.isWorking) consume(this.#stage, program);
  }

  #evict(program: Program): void {
    const { oracle, rng, nodes } = this.#stage;
    const { lockd, process } = rng.pick(nodes);
    if (!process.up || process.frozen) return;
    for (const { call, leases } of oracle.holders.filter((holder) => holder.program === program)) {
      for (const { namespace, key, leaseId, txnId, fencingToken } of leases) {
        call.effectsAtLoss ??= oracle.ledger.effects.length;
        const request = { namespace, key, leaseId, txnId, fencingToken, rollback: true };
        lockd.release(request).catch((error: unknown) => oracle.onError(error));
      }
    }
  }

  #drainServer(): void {
    const { rng, nodes, plan, scheduler } = this.#stage;
    const node = rng.pick(nodes);
    const life = this.#stage.lifeOf(node);
    if (!node.process.up || node.process.frozen || life.isStopping) return;
    if (plan.hasOnlyRestarts && scheduler.now < this.#nextRestartMs) return;
    this.#nextRestartMs = Number.POSITIVE_INFINITY;
    if (plan.troubles.includes("evicted")) {
      // The operator does not want to wait for the holders.
      scheduler.after(rng.between(0, 1_000), () => {
        for (const program of this.#programs) this.#evict(program);
      });
    }
    const restarted = life.restart().then(() => {
      this.#nextRestartMs = scheduler.now + restartGapMs;
    });
    this.#running.push(restarted);
  }
}

/** Lets the library take a few steps with a response that it has just read. */
async function afterMicrotasks(count: number): Promise<void> {
  for (let left = count; left > 0; left -= 1) await undefined;
}
