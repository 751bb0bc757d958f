/** The part of `lockd txn settle` that forwards the outbox. */

import { describeFailure } from "../../../platform/text.ts";
import type { Forwarder } from "../client/outbox/forwarder.ts";
import { outboxAdvice } from "../client/outbox/outbox-advice.ts";

export interface OutboxReport {
  readonly forwarded: number;
  /** The rows that stay, by store and state. */
  readonly left: readonly { store: string; state: string; count: number; detail: string }[];
  /** Why rows could not be forwarded. */
  readonly error?: string | undefined;
  /** False if rows for this store wait that were there at the start. */
  readonly isDone: boolean;
}

/** @throws when the database cannot be used */
export async function settleOutbox(forwarder: Forwarder): Promise<OutboxReport> {
  const startMs = performance.now();
  const { forwarded, failures } = await forwarder.forwardAll();
  const groups = await forwarder.table.groups();
  const tookMs = performance.now() - startMs;
  const { stores } = forwarder;
  // Running programs go on writing rows, and forward those themselves.
  const old = groups.filter(({ state, oldest }) => state !== "waiting" || oldest.ageMs > tookMs);
  const left = old.map((group) => {
    const { store, state, count } = group;
    const { text, fix } = outboxAdvice(group, stores.includes(store) ? undefined : stores[0]);
    return { store, state, count, detail: `${text}; ${fix}` };
  });
  const error = failures.length > 0 ? describeFailure(failures[0]).detail : undefined;
  const isDone = !left.some(({ store, state }) => stores.includes(store) && state !== "refused");
  return { forwarded, left, error, isDone };
}
