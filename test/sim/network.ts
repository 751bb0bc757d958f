/** Calls of the simulated clients over links that fail, noted in the history at their nodes. */
import { type Call, describeCall, describeOutcome, type Outcome, performCall } from "./calls.ts";
import type { History } from "./history.ts";
import { type LinkParts, Links } from "./links.ts";
import type { SimNode } from "./node.ts";
import type { Trace } from "./trace.ts";

export interface NetworkParts extends LinkParts {
  readonly trace: Trace;
  readonly history: History;
}

export class Network {
  readonly #parts: NetworkParts;
  readonly links: Links<Outcome>;

  constructor(parts: NetworkParts) {
    this.#parts = parts;
    this.links = new Links<Outcome>(parts, { kind: "failed", code: "transport", unknown: true });
  }

  /** Calls a node; the client stops listening after `timeoutMs`. Never rejects. */
  call(asked: SimNode, call: Call, timeoutMs: number): Promise<Outcome> {
    const node = asked.route();
    const execute = (signal: AbortSignal) => {
      const { history } = this.#parts;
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
    this.#parts.trace.note(this.#parts.scheduler.now, text);
  }
}
