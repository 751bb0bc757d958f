/**
 * Links between clients and nodes: requests and replies are delayed, lost, doubled, overtaken and
 * cut off in one direction; a client that stops listening is noticed by the node only later.
 */
import type { Faults } from "./faults.ts";
import type { SimNode } from "./node.ts";
import type { Rng } from "./rng.ts";
import type { Scheduler } from "./scheduler.ts";

export interface LinkDependencies {
  readonly scheduler: Scheduler;
  readonly faults: Faults;
  readonly rng: Rng;
}

/** The rejection of an aborted call. */
export class CallerGone extends Error {
  override readonly name = "CallerGone";
}

/** A call as its node executes it. */
export interface Execution<Outcome> {
  readonly outcome: Promise<Outcome>;
  /** Called when the node responds; never if it dies first. */
  readonly answered: (outcome: Outcome) => void;
}

/** One call as its client sees it: settled once, by the first response or the timeout. */
interface Pending<Outcome> {
  /** The client has left: later executions of this call are aborted at once. */
  isAbandoned: boolean;
  /** Abort the executions of this call that are still running. */
  readonly executions: Set<AbortController>;
  /** False if the call was already settled. */
  settle(outcome: Outcome): boolean;
}

type Execute<Outcome> = (signal: AbortSignal) => Execution<Outcome>;

export class Links<Outcome> {
  readonly #deps: LinkDependencies;
  /** The outcome that a client sees for a call without a response. */
  readonly #timeoutOutcome: Outcome;
  /** Links that are cut, as `to:<node>` and `from:<node>`. */
  readonly #cut = new Set<string>();
  /** Calls being executed, over all nodes. */
  executing = 0;

  constructor(deps: LinkDependencies, timeoutOutcome: Outcome) {
    this.#deps = deps;
    this.#timeoutOutcome = timeoutOutcome;
  }

  cut(node: SimNode, direction: "to" | "from"): void {
    this.#cut.add(`${direction}:${node.name}`);
  }

  heal(node?: SimNode): void {
    if (node === undefined) this.#cut.clear();
    for (const direction of ["to", "from"]) this.#cut.delete(`${direction}:${node?.name ?? ""}`);
  }

  /** Calls a node; the client stops listening after `timeoutMs`. Never rejects. */
  call(node: SimNode, execute: Execute<Outcome>, timeoutMs: number): Promise<Outcome> {
    const { scheduler, faults, rng } = this.#deps;
    return new Promise((resolve) => {
      let isSettled = false;
      const pending: Pending<Outcome> = {
        isAbandoned: false,
        executions: new Set(),
        settle: (outcome) => {
          if (isSettled) return false;
          isSettled = true;
          resolve(outcome);
          return true;
        },
      };
      const copies = faults.strikes("net-duplicate") ? 2 : 1;
      for (let copy = 0; copy < copies; copy += 1) this.#send(node, execute, pending);
      const giveUpAfterMs = faults.strikes("client-gone") ? rng.between(0, timeoutMs) : timeoutMs;
      scheduler.after(giveUpAfterMs, () => {
        pending.settle(this.#timeoutOutcome);
        this.#abandon(node, pending);
      });
    });
  }

  /** Sends one part of a streamed response; it arrives after a delay unless the link is cut. */
  push(node: SimNode, arrives: () => void): void {
    this.#deps.scheduler.after(this.#delay(), () => {
      if (!this.#cut.has(`from:${node.name}`)) arrives();
    });
  }

  #send(node: SimNode, execute: Execute<Outcome>, pending: Pending<Outcome>): void {
    const { scheduler, faults } = this.#deps;
    if (faults.strikes("net-request-lost")) return;
    scheduler.after(this.#delay(), () => {
      if (this.#cut.has(`to:${node.name}`)) return;
      const { process } = node;
      if (!process.up) this.#reply(node, pending, this.#timeoutOutcome);
      else process.deliver(process.life, () => this.#execute(node, execute, pending));
    });
  }

  #execute(node: SimNode, execute: Execute<Outcome>, pending: Pending<Outcome>): void {
    const { process } = node;
    const { life } = process;
    const controller = new AbortController();
    pending.executions.add(controller);
    this.executing += 1;
    if (pending.isAbandoned) this.#abandon(node, pending);
    const alive = process.onDeath(() => {
      this.executing -= 1;
      pending.executions.delete(controller);
      this.#reply(node, pending, this.#timeoutOutcome);
    });
    const { outcome, answered } = execute(controller.signal);
    void outcome.then((result) => {
      if (!process.isAlive(life)) return;
      this.executing -= 1;
      alive();
      pending.executions.delete(controller);
      answered(result);
      this.#reply(node, pending, result);
    });
  }

  #reply(node: SimNode, pending: Pending<Outcome>, outcome: Outcome): void {
    if (this.#deps.faults.strikes("net-reply-lost")) return;
    this.push(node, () => {
      if (pending.settle(outcome)) this.#abandon(node, pending);
    });
  }

  /** The client has left: aborts its running executions, if the node can still be reached. */
  #abandon({ process }: SimNode, pending: Pending<Outcome>): void {
    pending.isAbandoned = true;
    const { life } = process;
    for (const execution of pending.executions) {
      pending.executions.delete(execution);
      this.#deps.scheduler.after(this.#delay(), () =>
        process.deliver(life, () => execution.abort(new CallerGone("the caller has gone"))),
      );
    }
  }

  #delay(): number {
    const { rng, faults } = this.#deps;
    return faults.strikes("net-slow") ? rng.between(20, 3_000) : rng.between(0.05, 3);
  }
}
