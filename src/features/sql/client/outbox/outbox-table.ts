/**
 * The outbox: messages that wait in a table of the application's database, where they have
 * committed with its rows, until a program forwards them to their store.
 */

/** A message in the outbox. */
export interface OutboxRow {
  /** Unique for ever. It begins with the name of the forwarder that has written the row. */
  readonly id: string;
  /** The id of the store that the message is for, or its address if the id was not known. */
  readonly store: string;
  readonly namespace: string;
  readonly queue: string;
  /** The other options of the enqueue, as JSON. */
  readonly options: string;
  readonly payload: Uint8Array;
}

export interface ClaimedRow extends OutboxRow {
  /** Its place in the order of the table. */
  readonly position: string;
  /** Milliseconds since it was written, by the database's clock. */
  readonly ageMs: number;
}

/** Milliseconds for which a claim keeps other forwarders from a queue. */
export const claimMs = 5_000;

/** Most rows in one claim. */
export const claimRowsMax = 500;

/** Bytes of one payload, and about those of one claim. Rows pass through memory as text. */
export const outboxBytesMax = 16 * 1024 * 1024;

export interface ClaimRequest {
  readonly forwarder: string;
  /** The id and the addresses of the forwarder's store. */
  readonly stores: readonly string[];
  /** Of the rows for these, the forwarder gets only those that it has written itself. */
  readonly formerStores: readonly string[];
  /** The queues to leave out, as `namespace/queue`. */
  readonly skipped: readonly string[];
  readonly ignoresClaims: boolean;
  /** Database transactions, as `insert` has named them. */
  readonly transactions: readonly string[];
}

export interface Claim {
  /** The oldest rows in their order, without those of queues that another forwarder has claimed. */
  readonly rows: readonly ClaimedRow[];
  /** False if no other row waits. */
  readonly hasMore: boolean;
  /** Those of the request's transactions that had ended before the rows were read. */
  readonly ended: readonly string[];
}

/** What has become of the rows of a claim. */
export interface ClaimOutcome {
  readonly forwarded: ClaimedRow[];
  readonly refused: (ClaimedRow & { readonly error: string })[];
  /** These wait for another attempt. */
  readonly returned: ClaimedRow[];
}

/** The rows of one store that are in the same state. */
export interface OutboxGroup {
  readonly store: string;
  /** `copied` rows were written in another database, of which this one has restored a dump. */
  readonly state: "waiting" | "refused" | "copied";
  /** Of the database in which they were written. */
  readonly fingerprint: string;
  readonly count: number;
  /** Milliseconds for which they have waited without a sign of a forwarder. */
  readonly idleMs: number;
  readonly oldest: {
    readonly id: string;
    /** As `namespace/queue`. */
    readonly queue: string;
    readonly ageMs: number;
    readonly error: string;
  };
}

/** A method rejects with the code `database_unavailable` if the database cannot be reached. */
export interface OutboxTable {
  /**
   * Writes a row in the application's open transaction, and returns that transaction's name. Calls
   * on one transaction keep their order. A row is placed after all that were written before it.
   */
  insert(db: unknown, row: OutboxRow): Promise<string>;
  /** Resolves only when the rows are as durable as the database makes any commit. */
  claim(request: ClaimRequest): Promise<Claim>;
  /** Deletes the forwarded rows, sets the refused ones aside, and ends the claim of the others. */
  finish(forwarder: string, outcome: ClaimOutcome): Promise<void>;
  /** Shows, without a claim, that these stores have a forwarder, although it cannot reach them. */
  attend(stores: readonly string[]): Promise<void>;
  /** The number of committed rows that this forwarder has written, and that wait. */
  countOwn(forwarder: string): Promise<number>;
  groups(): Promise<readonly OutboxGroup[]>;
  /** Undefined unless the table exists, but `claim` and `groups` may not use it. */
  whyUnreadable(): Promise<string | undefined>;
  /** Makes the copied rows for these stores this database's own. */
  takeOver(stores: readonly string[]): Promise<void>;
}

/** An adapter of a database that has an outbox. Only that of PostgreSQL does. */
export interface WithOutbox {
  readonly outbox: OutboxTable;
}
