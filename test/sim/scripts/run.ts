/** Runs a script, and shows each command to the model. Failed commands do not end the script. */
import { setTimeout } from "node:timers/promises";
import { checkCommand, checkEndOfRun } from "./check-command.ts";
import { type Output, skipTime } from "./machine.ts";
import { begunTxn, type Event, forkScope, Model, newScope, type Scope } from "./model.ts";
import { observeKey, observeQueue, type View, type Views } from "./observe.ts";
import { Verdict } from "./rules.ts";
import {
  type Address,
  allSteps,
  type CommandStep,
  commandLine,
  type RunStep,
  type Script,
  type Step,
  savedVariables,
} from "./script.ts";
import { Shell } from "./shell.ts";
import type { Site, Sites } from "./sites.ts";

export interface Run {
  /** They end with the first command that has a wrong effect, as the model cannot follow that. */
  readonly events: readonly Event[];
  readonly verdict: Verdict;
}

/** Real time passes too. A run that a busy machine has stalled for longer may have lost a lease. */
const runMsMax = 10_000;
const attemptsMax = 3;

/** An island that has missed an outcome asks for it after 5 s. */
const pollMs = 50;
const pollsMax = 240;

let runCount = 0;

export async function runScript(script: Script, sites: Sites): Promise<Run> {
  for (let attempt = 1; ; attempt += 1) {
    const site = await sites.open(script);
    const startMs = performance.now();
    const run = await new Runner(script, site).run().finally(site.close);
    if (performance.now() - startMs < runMsMax || attempt === attemptsMax) return run;
  }
}

/** Nothing is promised to a command that refers to a transaction which its shell does not have. */
function isMeaningful(step: CommandStep, scope: Scope): boolean {
  const { txn } = scope;
  if (step.kind === "commit" || step.kind === "rollback") return txn !== undefined;
  if (!("joins" in step) || !step.joins) return true;
  return begunTxn(scope) !== undefined || txn?.island === step.queue.island;
}

class Runner {
  readonly #script: Script;
  readonly #site: Site;
  readonly #model: Model;
  readonly #suffix = `-run${++runCount}`;
  readonly #events: Event[] = [];
  readonly #verdict = new Verdict();
  #views: Views = new Map();

  constructor(script: Script, site: Site) {
    this.#script = script;
    this.#site = site;
    this.#model = new Model(this.#verdict, site.env);
  }

  async run(): Promise<Run> {
    const shell = new Shell(this.#site.runCommand, this.#site.env);
    await this.#runSteps(this.#script.steps, shell, newScope());
    return { events: this.#events, verdict: this.#verdict };
  }

  async #runSteps(steps: readonly Step[], shell: Shell, scope: Scope): Promise<void> {
    for (const step of steps) {
      if (this.#verdict.hasWrongEffect) return;
      if (step.kind === "run") await this.#runUnderLock(step, shell);
      else if ("steps" in step) {
        await this.#runSteps(step.steps, shell.fork(step.kind), forkScope(scope, step.kind));
      } else if (step.kind === "sleep") await this.#sleep(step.seconds);
      else if (step.kind === "rival") await this.#runRival(step.key);
      else await this.#runCommand(step, shell, scope);
    }
  }

  async #runUnderLock({ start, steps, end }: RunStep, shell: Shell): Promise<void> {
    const scope = newScope();
    const { words } = commandLine(start, this.#script, this.#suffix);
    const output = await shell.underRun(words, async (inner) => {
      await this.#check(start, { exitCode: 0, stdout: "", stderr: "" }, inner, scope);
      await this.#runSteps(steps, inner, forkScope(scope, "child"));
    });
    if (this.#verdict.hasWrongEffect) return;
    await this.#check(end, output, shell, scope);
    checkEndOfRun(this.#model, output);
    this.#verdict.check("released", this.#views.get(start.key)?.lease === undefined);
  }

  async #sleep(seconds: number): Promise<void> {
    skipTime(seconds);
    this.#model.nowSeconds += seconds;
    await this.#observe();
  }

  async #runRival(key: Address): Promise<void> {
    const shell = new Shell(this.#site.runCommand, this.#site.env);
    const acquire = commandLine(
      { kind: "acquire", key, ttlSeconds: 30 },
      this.#script,
      this.#suffix,
    );
    const acquired = await shell.run(acquire);
    if (acquired?.exitCode === 0) await shell.run({ id: "release", words: [] });
    await this.#observe();
  }

  async #runCommand(step: CommandStep, shell: Shell, scope: Scope): Promise<void> {
    if (!isMeaningful(step, scope)) return;
    // Under a run, a second acquire returns the same lease, which the model cannot follow.
    if (step.kind === "acquire" && shell.env.LOCKD_KEY && this.#views.get(step.key)?.lease) return;
    const output = await shell.run(commandLine(step, this.#script, this.#suffix));
    if (output === undefined) return;
    if (step.kind === "acquire" && output.exitCode === 0) {
      for (const [from, to] of Object.entries(savedVariables(step.key))) {
        shell.env[to.slice(1)] = shell.env[from] ?? "";
      }
    }
    await this.#check(step, output, shell, scope);
  }

  async #check(step: CommandStep, output: Output, shell: Shell, scope: Scope): Promise<void> {
    const before = this.#views;
    await this.#observe();
    const stderr = output.stderr.replaceAll(this.#suffix, "");
    const event = { ...output, stderr, step, before, after: this.#views, env: { ...shell.env } };
    this.#events.push(event);
    checkCommand(this.#model, scope, event);
  }

  async #observe(): Promise<void> {
    this.#views = await this.#readViews();
    for (let poll = 0; poll < pollsMax && this.#model.isOutcomeSpreading(this.#views); poll += 1) {
      await setTimeout(pollMs);
      this.#views = await this.#readViews();
    }
  }

  async #readViews(): Promise<Views> {
    const views = new Map<Address, View>();
    for (const step of allSteps(this.#script.steps)) {
      if (step.kind !== "acquire" && step.kind !== "enqueue") continue;
      const address = step.kind === "acquire" ? step.key : step.queue;
      if (views.has(address)) continue;
      const observe = step.kind === "acquire" ? observeKey : observeQueue;
      const lockd = this.#site.observers[address.island];
      views.set(address, await observe(lockd, address.namespace, address.name + this.#suffix));
    }
    return views;
  }
}
