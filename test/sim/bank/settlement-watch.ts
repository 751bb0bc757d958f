/**
 * Polls the store during a run: a finished commit must have acked its messages. One that is still
 * leased by the transaction was forgotten and will be redelivered. Needs right clocks, because it
 * compares a lease's expiry with the true time.
 */

import type { Namespace } from "../../../src/api/names.ts";
import { messagePrefix, nameOf, type QueueName } from "../../../src/engine/queues/message.ts";
import { decodeMessage } from "../../../src/engine/queues/message-codec.ts";
import { ceilToSecond } from "../../../src/engine/time/seconds.ts";
import { decodeMarker } from "../../../src/engine/transactions/txn-codec.ts";
import { markerPrefix } from "../../../src/engine/transactions/txn-record.ts";
import type { Scheduler } from "../scheduler.ts";
import { epochMs } from "../sim-clock.ts";
import type { StoreTruth } from "../store-truth.ts";
import { ordersQueue } from "./accounts.ts";

/** Shorter than the shortest lease of a message. */
const pollMs = 500;

export class SettlementWatch {
  readonly #truth: StoreTruth;
  readonly #scheduler: Scheduler;
  readonly #found: (text: string) => void;
  readonly #seen = new Set<string>();
  #stopped = false;

  constructor(
    deps: { readonly truth: StoreTruth; readonly scheduler: Scheduler },
    found: (text: string) => void,
  ) {
    this.#truth = deps.truth;
    this.#scheduler = deps.scheduler;
    this.#found = found;
  }

  start(): void {
    this.#scheduler.after(pollMs, () => {
      if (this.#stopped) return;
      this.#poll();
      this.start();
    });
  }

  stop(): void {
    this.#stopped = true;
  }

  #poll(): void {
    for (const [name, { bytes }] of this.#truth.durable) {
      if (!name.startsWith(markerPrefix) || this.#seen.has(name)) continue;
      this.#seen.add(name);
      const { txnId, state, participants } = decodeMarker(name, bytes);
      if (state !== "commit") continue;
      for (const { key, namespace } of participants) {
        const messageId = key.split("/msg/")[1];
        if (messageId !== undefined) this.#check(txnId, namespace as Namespace, messageId);
      }
    }
  }

  #check(txnId: string, namespace: Namespace, messageId: string): void {
    const name = nameOf(messagePrefix, { namespace, queue: ordersQueue as QueueName }, messageId);
    const stored = this.#truth.durable.get(name);
    if (stored === undefined) return;
    const { lease, notVisibleUntilMs } = decodeMessage(name, stored.bytes).message;
    if (lease?.txnId !== txnId) return;
    if (ceilToSecond(notVisibleUntilMs) <= epochMs + this.#scheduler.now) return;
    this.#found(`${txnId} is committed and finished, and ${messageId} is still in its hands`);
  }
}
