/** Calls of the simulated clients over links that fail, noted in the history at their nodes. */
import { type Call, describeCall, describeOutcome, type Outcome, performCall } from "./calls.ts";
import type { History } from "./history.ts";
import { type LinkDependencies, Links } from "./links.ts";
import type { SimNode } from "./node.ts";
import type { Trace } from "./trace.ts";

export interface NetworkDependencies extends LinkDependencies {
  readonly trace: Trace;
  readonly history: History;
}

export class Network {
  readonly #deps: NetworkDependencies;
  readonly links: Links<Outcome>;

  constructor(deps: NetworkDependencies) {
    this.#deps = deps;
    this.links = new Links<Outcome>(deps, { kind: "failed", code: "transport", unknown: true });
  }

  /** Calls a node; the client stops listening after `timeoutMs`. Never rejects. */
  call(target: SimNode, call: Call, timeoutMs: number): Promise<Outcome> {
    const node = target.route();
    const execute = (signal: AbortSignal) => {
      const { history } = this.#deps;
      const operation = history.invoke(node.name, call);
      this.#note(`op ${operation.id} ${node.name} begins ${describeCall(call)}`);
      return {
        outcome: performCall(node.lockd, call, signal),
        answered: (outcome: Outcome) => {
          history.answer(operation, outcome);
          this.#note(`op ${operation.id} ${node.name} answers ${describeOutcome(outcome)}`);
        },
      };
    };
    return this.links.call(node, execute, timeoutMs);
  }

  #note(text: string): void {
    this.#deps.trace.note(this.#deps.scheduler.now, text);
  }
}
