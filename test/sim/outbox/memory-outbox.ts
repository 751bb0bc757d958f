/** The table of an outbox as its server holds it. Each method is one atomic step. */
import {
  type Claim,
  type ClaimedRow,
  type ClaimOutcome,
  type ClaimRequest,
  claimMs,
  type OutboxGroup,
  type OutboxRow,
} from "../../../src/features/sql/client/outbox/outbox-table.ts";
import type { Scheduler } from "../scheduler.ts";

export interface OutboxTransaction {
  readonly name: string;
  state: "open" | "committed" | "rolled back";
}

interface StoredRow extends OutboxRow {
  readonly position: string;
  readonly writtenMs: number;
  readonly transaction: OutboxTransaction;
  readonly isCopied: boolean;
  claim?: { readonly forwarder: string; readonly atMs: number } | undefined;
  attendedMs?: number;
  error?: string;
}

const queueOf = ({ namespace, queue }: OutboxRow): string => `${namespace}/${queue}`;

export class MemoryOutbox {
  readonly name: string;
  /** Until this time it takes no request. */
  downUntilMs = 0;
  readonly #scheduler: Scheduler;
  /** Small in some seeds, so that a few rows need several claims. */
  readonly #claimRows: number;
  readonly #transactions = new Map<string, OutboxTransaction>();
  #rows: StoredRow[] = [];
  #position = 0;

  constructor(name: string, scheduler: Scheduler, claimRows: number) {
    this.name = name;
    this.#scheduler = scheduler;
    this.#claimRows = claimRows;
  }

  /** The committed rows, in their order. */
  get rows(): readonly Readonly<StoredRow>[] {
    return this.#rows.filter(({ transaction }) => transaction.state === "committed");
  }

  /** The rows that are neither set aside nor copied. */
  get waiting(): readonly StoredRow[] {
    return this.rows.filter(({ error, isCopied }) => error === undefined && !isCopied);
  }

  begin(): OutboxTransaction {
    const transaction: OutboxTransaction = { name: `${this.#transactions.size}`, state: "open" };
    this.#transactions.set(transaction.name, transaction);
    return transaction;
  }

  end(transaction: OutboxTransaction, state: "committed" | "rolled back"): void {
    if (transaction.state === "open") transaction.state = state;
  }

  crash(untilMs: number): void {
    this.downUntilMs = untilMs;
    for (const transaction of this.#transactions.values()) this.end(transaction, "rolled back");
  }

  /** Another database, which has restored a dump of this one. */
  copy(name: string): MemoryOutbox {
    const copy = new MemoryOutbox(name, this.#scheduler, this.#claimRows);
    copy.#rows = this.rows.map((row) => ({ ...row, isCopied: true }));
    copy.#position = this.#position;
    return copy;
  }

  insert(transaction: OutboxTransaction, row: OutboxRow): string {
    const position = `${++this.#position}`;
    const writtenMs = this.#scheduler.now;
    this.#rows.push({ ...row, position, writtenMs, transaction, isCopied: false });
    return transaction.name;
  }

  claim(request: ClaimRequest): Claim {
    const { forwarder, stores, formerStores, skipped, ignoresClaims, transactions } = request;
    const { now } = this.#scheduler;
    const isWanted = ({ store, id }: OutboxRow): boolean =>
      stores.includes(store) || (formerStores.includes(store) && id.startsWith(forwarder));
    const wanted = this.waiting.filter((row) => isWanted(row) && !skipped.includes(queueOf(row)));
    const page = wanted.slice(0, this.#claimRows);
    const isClaimed = ({ claim }: StoredRow): boolean =>
      claim !== undefined && claim.forwarder !== forwarder && now - claim.atMs < claimMs;
    const taken = new Set(ignoresClaims ? [] : page.filter(isClaimed).map(queueOf));
    const free = page.filter((row) => !taken.has(queueOf(row)));
    for (const row of free) {
      row.claim = { forwarder, atMs: now };
      row.attendedMs = now;
    }
    return {
      rows: free.map((row) => ({ ...row, ageMs: Math.floor(now - row.writtenMs) })),
      hasMore: wanted.length > free.length,
      ended: transactions.filter((name) => this.#transactions.get(name)?.state !== "open"),
    };
  }

  finish(forwarder: string, { forwarded, refused, returned }: ClaimOutcome): void {
    const stored = ({ id }: ClaimedRow) => this.#rows.find((row) => row.id === id);
    for (const row of refused) Object.assign(stored(row) ?? {}, { error: row.error });
    for (const row of returned.map(stored)) {
      if (row?.claim?.forwarder === forwarder) row.claim = undefined;
    }
    const gone = new Set(forwarded.map(stored));
    this.#rows = this.#rows.filter((row) => !gone.has(row));
  }

  attend(stores: readonly string[]): void {
    const { now } = this.#scheduler;
    for (const store of stores) {
      const row = this.waiting.find((waiting) => waiting.store === store);
      if (row === undefined || (row.claim && now - row.claim.atMs <= claimMs)) continue;
      row.claim = undefined;
      row.attendedMs = now;
    }
  }

  countOwn(forwarder: string): number {
    return this.waiting.filter(({ id }) => id.startsWith(forwarder)).length;
  }

  groups(): OutboxGroup[] {
    const stateOf = ({ isCopied, error }: StoredRow): OutboxGroup["state"] =>
      isCopied ? "copied" : error === undefined ? "waiting" : "refused";
    const groups = Map.groupBy(this.rows, (row) => `${row.store} ${stateOf(row)}`);
    return [...groups.values()].flatMap((rows) =>
      rows.slice(0, 1).map((row) => {
        const ageMs = this.#scheduler.now - row.writtenMs;
        const oldest = { id: row.id, queue: queueOf(row), ageMs, error: row.error ?? "" };
        const fingerprint = row.isCopied ? "original" : this.name;
        const signsMs = rows.map(({ attendedMs = 0 }) => attendedMs);
        const idleMs = this.#scheduler.now - Math.max(row.writtenMs, ...signsMs);
        const { store } = row;
        return { store, state: stateOf(row), fingerprint, count: rows.length, idleMs, oldest };
      }),
    );
  }
}
