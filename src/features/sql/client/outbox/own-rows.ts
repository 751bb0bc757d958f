/** What a forwarder knows of the rows that its own program has written, without asking. */
import type { ClaimedRow } from "./outbox-table.ts";

/** Transactions that are older are left to the search, and those beyond this many forgotten. */
const watchedMsMax = 60_000;
const watchedMax = 1_000;

export class OwnRows {
  readonly #prefix: string;
  #written = 0;
  #unsent = 0;
  /** The transactions whose rows are awaited, with the time of their last row, oldest first. */
  readonly #watched = new Map<string, number>();
  /** True once `#watched` has lost a transaction that may still be open. */
  #hasForgotten = false;

  /** `prefix` begins the id of each row, and of no other program's. */
  constructor(prefix: string) {
    this.#prefix = prefix;
  }

  get hasWritten(): boolean {
    return this.#written > 0;
  }

  /** At most this many rows wait. Some may be rolled back, or sent by others. */
  get unsent(): number {
    return this.#unsent;
  }

  /** The transactions of the database that may be open, or have rows that wait. */
  get watched(): string[] {
    return [...this.#watched.keys()];
  }

  readonly includes = ({ id }: ClaimedRow): boolean => id.startsWith(this.#prefix);

  nextId(): string {
    this.#written += 1;
    return `${this.#prefix}-${this.#written}`;
  }

  add(transaction: string, nowMs: number): void {
    this.#unsent += 1;
    this.#watched.delete(transaction);
    this.#watched.set(transaction, nowMs);
    const [oldest = ""] = this.#watched.keys();
    if (this.#watched.size > watchedMax) this.#hasForgotten = this.#watched.delete(oldest);
  }

  /** When the last row was written, if that is recent enough to poll for its commit. */
  newestMs(nowMs: number): number | undefined {
    return [...this.#watched.values()].findLast((ms) => nowMs - ms <= watchedMsMax);
  }

  /** Takes the rows, of any program, that a round has deleted or set aside. */
  finish(rows: readonly ClaimedRow[]): void {
    this.#unsent = Math.max(0, this.#unsent - rows.filter(this.includes).length);
  }

  unwatch(ended: Iterable<string>): void {
    for (const transaction of ended) this.#watched.delete(transaction);
  }

  /** No committed row waits, and no watched transaction is open: the rest was rolled back. */
  noteEmptyOutbox(): void {
    if (!this.#hasForgotten) this.#unsent = 0;
  }
}
