/** Forwards the outbox once, and says what stays: for `Database.settle` and `lockd txn settle`. */
import type { LeftMessages } from "../ports.ts";
import type { Forwarder } from "./forwarder.ts";
import { outboxAdvice } from "./outbox-advice.ts";
import type { OutboxGroup } from "./outbox-table.ts";
import { isStranded } from "./stranded-rows.ts";

export interface OutboxReport {
  readonly forwarded: number;
  /** Why rows could not be forwarded. */
  readonly failures: readonly unknown[];
  /** The rows that stay, by store and state. */
  readonly left: readonly LeftMessages[];
  /** Those of them that are for another store, and that nobody forwards. */
  readonly stranded: readonly OutboxGroup[];
  /** True if no row is stranded, and each earlier row for this store is forwarded or set aside. */
  readonly isDone: boolean;
}

/** @throws when the store or the database cannot be used */
export async function settleOutbox(forwarder: Forwarder): Promise<OutboxReport> {
  const startMs = performance.now();
  const { forwarded, failures } = await forwarder.forwardAll();
  const groups = await forwarder.table.groups();
  const tookMs = performance.now() - startMs;
  const { stores } = forwarder;
  const isOwn = ({ store }: OutboxGroup): boolean => stores.includes(store);
  // Running programs go on writing rows, and forward those themselves.
  const old = groups.filter(({ state, oldest }) => state !== "waiting" || oldest.ageMs > tookMs);
  const left = old.map((group) => {
    const { store, state, count } = group;
    const { text, fix } = outboxAdvice(group, isOwn(group) ? undefined : stores[0]);
    return { store, state, count, detail: `${text}; ${fix}` };
  });
  const stranded = old.filter((group) => !isOwn(group) && isStranded(group));
  const hasOwnRows = old.some((group) => isOwn(group) && group.state !== "refused");
  return { forwarded, failures, left, stranded, isDone: !hasOwnRows && stranded.length === 0 };
}
