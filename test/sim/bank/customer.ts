/** A seeded customer: enqueues transfer orders, and never retries one with an unknown outcome. */

import { Caller } from "../caller.ts";
import type { BankDependencies } from "./accounts.ts";
import { type Order, ordersQueue } from "./accounts.ts";

export class Customer {
  readonly #deps: BankDependencies;
  readonly #caller: Caller;

  constructor(deps: BankDependencies) {
    this.#deps = deps;
    this.#caller = new Caller(deps);
  }

  run(): Promise<void> {
    return this.#caller.rounds((at) => this.#order(at));
  }

  async #order(at: number): Promise<void> {
    const { accounts, rng, name, history } = this.#deps;
    const from = rng.below(accounts.length);
    const to = (from + 1 + rng.below(accounts.length - 1)) % accounts.length;
    const order: Order = {
      id: `${name}.${at}`,
      from: accounts[from] ?? "",
      to: accounts[to] ?? "",
      amount: 1 + rng.below(20),
    };
    const request = { queue: ordersQueue, maxAttempts: 1_000 };
    const bytes = Buffer.from(JSON.stringify(order));
    const { messageId } = await this.#caller.call(`order ${order.id}`, ({ queues }, signal) =>
      queues.enqueue(request, bytes, { signal }),
    );
    history.ordered.set(messageId, order.id);
  }
}
