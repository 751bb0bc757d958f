/**
 * Checks the store shortly after a stream was closed: messages that it leased but never handed out
 * must be free again, long before their leases expire. Only without store faults and crashes,
 * because giving a message back is a write that can fail.
 */

import { messagePrefix } from "../../../src/engine/queues/message.ts";
import { decodeMessage } from "../../../src/engine/queues/message-codec.ts";
import { ceilToSecond } from "../../../src/engine/time/seconds.ts";
import type { Scheduler } from "../scheduler.ts";
import { epochMs } from "../sim-clock.ts";
import type { StoreTruth } from "../store-truth.ts";
import type { ClosedStream } from "./subscriber.ts";

/** Shorter than the leases of streams. */
const graceMs = 1_000;

export class StreamWatch {
  readonly #truth: StoreTruth;
  readonly #scheduler: Scheduler;
  readonly #found: (text: string) => void;

  constructor(
    deps: { readonly truth: StoreTruth; readonly scheduler: Scheduler },
    found: (text: string) => void,
  ) {
    this.#truth = deps.truth;
    this.#scheduler = deps.scheduler;
    this.#found = found;
  }

  closed(stream: ClosedStream): void {
    this.#scheduler.after(graceMs, () => this.#poll(stream));
  }

  #poll({ owner, handed, node, life }: ClosedStream): void {
    if (!node.process.isAlive(life)) return;
    const nowMs = epochMs + this.#scheduler.now;
    for (const { name, bytes } of this.#truth.objects(messagePrefix)) {
      const { lease, notVisibleUntilMs } = decodeMessage(name, bytes).message;
      if (lease?.owner !== owner || handed.has(lease.id)) continue;
      if (ceilToSecond(notVisibleUntilMs) > nowMs)
        this.#found(`${owner} is closed and keeps ${name}`);
    }
  }
}
