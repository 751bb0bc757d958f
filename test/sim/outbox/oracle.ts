/** Knows every row that a program has written, and compares them with the messages in the end. */
import type { Scheduler } from "../scheduler.ts";
import type { Violation } from "../violation.ts";
import type { MemoryOutbox, OutboxTransaction } from "./memory-outbox.ts";

/** Of the users' dedupe keys: much shorter than a claim or a freeze. */
export const dedupeWindowMs = 1_000;

export interface Written {
  /** Its payload, up to the padding. */
  readonly mark: string;
  readonly table: MemoryOutbox;
  readonly transaction: OutboxTransaction;
  /** The store, namespace and queue that it is meant for. */
  readonly place: string;
  readonly group: string | undefined;
  readonly dedupeKey: string | undefined;
  /** True if its store refuses it, or refuses it from its author. */
  readonly isRefusable: boolean;
  /** The rows of its group that must be delivered before it. */
  readonly after: readonly Written[];
  /** The periods in which a server worked on an enqueue of it. */
  readonly attempts: Attempt[];
}

/** It has no end if its server has died. */
export interface Attempt {
  readonly fromMs: number;
  toMs: number;
}

/** A message as a consumer gets it. */
export interface Delivered {
  readonly mark: string;
  readonly place: string;
}

export class Oracle {
  readonly violations: Violation[] = [];
  readonly rows = new Map<string, Written>();
  /** The number of warnings for each event. */
  readonly warnings = new Map<string, number>();
  readonly #scheduler: Scheduler;

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  violate(property: string, key: string, text: string): void {
    this.violations.push({ property, key, text, atMs: this.#scheduler.now });
  }

  crashed(error: unknown): void {
    this.violate("no crash", "", String(Object(error).stack ?? error));
  }

  onError(error: unknown): void {
    if (/^(Type|Range|Reference|Assertion)Error/.test(String(error))) this.crashed(error);
  }

  /** `committed` has the rows that were committed when this row's transaction began. */
  write(row: Omit<Written, "after" | "attempts">, committed: readonly Written[]): void {
    const own = [...this.rows.values()].filter((one) => one.transaction === row.transaction);
    const after = [...committed, ...own].filter(
      ({ table, place, group }) =>
        table === row.table && place === row.place && group !== undefined && group === row.group,
    );
    this.rows.set(row.mark, { ...row, after, attempts: [] });
  }

  get committed(): readonly Written[] {
    return [...this.rows.values()].filter(({ transaction }) => transaction.state === "committed");
  }

  /** A server begins an enqueue for a program that uses `table`. */
  attempt(marks: readonly string[], table: MemoryOutbox): Attempt {
    const attempt = { fromMs: this.#scheduler.now, toMs: Number.POSITIVE_INFINITY };
    for (const mark of marks) {
      const row = this.rows.get(mark);
      row?.attempts.push(attempt);
      if (row?.table !== table) this.violate("origin", mark, `it is sent from ${table.name}`);
      const state = row?.transaction.state;
      if (state !== "committed") this.violate("atomicity", mark, `it is sent while ${state}`);
    }
    return attempt;
  }

  /** `messages` are in the order of their delivery. Returns counts. */
  audit(messages: readonly Delivered[], setAside: ReadonlySet<string>): Record<string, number> {
    const order = new Map<string, number>();
    for (const [at, { mark, place }] of messages.entries()) {
      const meant = this.rows.get(mark)?.place;
      if (order.has(mark)) this.violate("once", mark, "it has two messages");
      if (place !== meant) this.violate("destination", mark, `it is in ${place}, not ${meant}`);
      order.set(mark, at);
    }
    let duplicates = 0;
    for (const row of this.committed) {
      const { mark, isRefusable, after } = row;
      const at = order.get(mark);
      if (setAside.has(mark) && !isRefusable) this.violate("no loss", mark, "it is set aside");
      if (at === undefined && !setAside.has(mark)) {
        if (this.#isDuplicate(row, order)) duplicates += 1;
        else this.violate("no loss", mark, "it has no message, and is not set aside");
      }
      // A row that its author sets aside leaves the order, though another may still send it.
      const late = after.find(
        (one) => !one.isRefusable && Number(order.get(one.mark)) > Number(at),
      );
      if (late !== undefined) this.violate("order", mark, `it comes before ${late.mark}`);
    }
    return { messages: messages.length, duplicates, "set aside": setAside.size };
  }

  /** True if it has reached a server within the window of a message with its dedupe key. */
  #isDuplicate(row: Written, delivered: ReadonlyMap<string, number>): boolean {
    const isRival = ({ mark, place, dedupeKey }: Written): boolean =>
      delivered.has(mark) && place === row.place && dedupeKey === row.dedupeKey;
    const rivals = row.dedupeKey === undefined ? [] : this.committed.filter(isRival);
    return rivals
      .flatMap(({ attempts }) => attempts)
      .some(({ fromMs, toMs }) =>
        row.attempts.some((own) => fromMs <= own.toMs && own.fromMs <= toMs + dedupeWindowMs),
      );
  }
}
