/**
 * The server side of a database in memory. It behaves like PostgreSQL at the level "read committed"
 * wherever lockd's protocol depends on that. Programs reach it through a `MemoryPool`.
 */
import { failure } from "../../src/api/errors.ts";
import type { OutcomeRow } from "../../src/features/sql/client/ports.ts";
import type { ScheduledCall } from "../../src/ports/clock.ts";

export interface DatabaseClock {
  schedule(delayMs: number, run: () => void): ScheduledCall;
}

export interface MemoryDatabaseOptions {
  readonly clock: DatabaseClock;
  /** The decider, and the name as a resource manager. */
  readonly name: string;
  /** Tells it from its copies. Without it, its adapters know nothing of fingerprints. */
  readonly fingerprint?: string | undefined;
  /** False is like `synchronous_commit = off`: a crash takes the latest commits back. */
  readonly isSynchronous?: boolean;
  /** How long an asynchronous commit stays unsafe. Default: 600, as in PostgreSQL. */
  readonly flushMs?: number;
}

/** An error of the database itself, with PostgreSQL's code for it. */
export class SqlError extends Error {
  readonly code: string;

  constructor(code: string, message: string) {
    super(message);
    this.code = code;
  }
}

export function connectionLost(): Error {
  return failure("database_unavailable", "the connection to the database was lost");
}

/** Values by their keys; undefined stands for a deleted one. */
type Writes = Map<string, string | undefined>;

/** A transaction on the server. It locks each key that it writes until it ends. */
export class ServerTransaction {
  readonly writes: Writes = new Map();
  /** Called when the transaction ends. */
  readonly waiters = new Set<() => void>();
  /** After a failed statement it is "failed"; "lost" means that its connection is closed. */
  state: "open" | "failed" | "prepared" | "ended" | "lost" = "open";
  isSynchronous: boolean;
  violatesDeferredConstraint = false;
  /** The fingerprint of the decider for which it is prepared. */
  preparedFor: string | undefined;
  waitsFor: ServerTransaction | undefined;
  idleLimitMs: number | undefined;
  idleTimer: ScheduledCall | undefined;

  constructor(isSynchronous: boolean) {
    this.isSynchronous = isSynchronous;
  }
}

export class MemoryDatabase {
  readonly name: string;
  readonly fingerprint: string | undefined;
  readonly clock: DatabaseClock;
  isUp = true;
  /** False lets only recovery's statements in. */
  takesPrograms = true;
  isStandby = false;
  /** The default of new transactions. */
  isSynchronous: boolean;
  readonly #flushMs: number;
  #committed: Writes = new Map();
  /** The values that commits have replaced since the last flush, which a crash brings back. */
  readonly #undo: Writes = new Map();
  #flushTimer: ScheduledCall | undefined;
  readonly #connected = new Set<ServerTransaction>();
  readonly #prepared = new Map<string, ServerTransaction>();
  readonly #locks = new Map<string, ServerTransaction>();
  #serial = 0;

  constructor(options: MemoryDatabaseOptions) {
    this.name = options.name;
    this.fingerprint = options.fingerprint;
    this.clock = options.clock;
    this.isSynchronous = options.isSynchronous ?? true;
    this.#flushMs = options.flushMs ?? 600;
  }

  /** Goes down: connections break, and commits that were not flushed are taken back. */
  crash(): void {
    this.isUp = false;
    for (const transaction of [...this.#connected]) this.end(transaction, "lost");
    for (const [key, value] of this.#undo) assign(this.#committed, key, value);
    this.#flush();
  }

  /** Comes back with what was flushed, prepared transactions and their locks included. */
  restart(): void {
    this.isUp = true;
  }

  /** A read-only standby with the same name, which never gets anything newer than this moment. */
  standby(): MemoryDatabase {
    return Object.assign(this.copy(this.fingerprint), { isStandby: true });
  }

  /** A restored dump: the same name and committed rows, and no prepared transactions. */
  copy(fingerprint: string | undefined): MemoryDatabase {
    const copy = new MemoryDatabase({ clock: this.clock, name: this.name, fingerprint });
    copy.#committed = new Map(this.#committed);
    return copy;
  }

  /** The committed rows of a table, in the order of their inserts. */
  table(name: string): string[] {
    return this.scan(`table/${name}/`).map(([, value]) => value);
  }

  /** A committed counter. */
  counter(name: string): number {
    return Number(this.read(`counter/${name}`) ?? 0);
  }

  outcomeRows(): OutcomeRow[] {
    return this.scan("outcome/").map(([txnId, state]) => ({ txnId, state }) as OutcomeRow);
  }

  /** The global ids of the prepared transactions: the decider, a space and the id. */
  preparedIds(): string[] {
    return [...this.#prepared.keys()];
  }

  preparedTransaction(globalId: string): ServerTransaction | undefined {
    return this.#prepared.get(globalId);
  }

  /** The number of transactions that hold a connection. */
  get openTransactions(): number {
    return this.#connected.size;
  }

  // The pool uses the methods below.

  begin(): ServerTransaction {
    if (!this.isUp) throw connectionLost();
    const transaction = new ServerTransaction(this.isSynchronous);
    this.#connected.add(transaction);
    return transaction;
  }

  nextSerial(): string {
    this.#serial += 1;
    return String(this.#serial).padStart(12, "0");
  }

  read(key: string, own?: ServerTransaction): string | undefined {
    return (own?.writes.has(key) ? own.writes : this.#committed).get(key);
  }

  /** The committed entries below a prefix, in order and without the prefix. */
  scan(prefix: string): [key: string, value: string][] {
    const keys = [...this.#committed.keys()].filter((key) => key.startsWith(prefix));
    return keys.sort().map((key) => [key.slice(prefix.length), this.read(key) ?? ""]);
  }

  /** Waits until no other transaction has the key, then writes what `change` makes of its value. */
  async write(
    transaction: ServerTransaction,
    key: string,
    change: (value: string | undefined) => string | undefined,
    lockTimeoutMs?: number,
  ): Promise<string | undefined> {
    if (this.isStandby) throw new SqlError("25006", "cannot write in a read-only transaction");
    for (;;) {
      if (transaction.state !== "open") throw connectionLost();
      const holder = this.#locks.get(key) ?? transaction;
      if (holder === transaction) break;
      await this.#waitFor(holder, transaction, lockTimeoutMs);
    }
    const value = change(this.read(key, transaction));
    this.#locks.set(key, transaction);
    transaction.writes.set(key, value);
    return value;
  }

  /** @returns false if the transaction had failed or ended, which PostgreSQL reports as no error */
  commit(transaction: ServerTransaction): boolean {
    if (!this.#mayCommit(transaction)) return false;
    for (const [key, value] of transaction.writes) {
      if (!this.#undo.has(key)) this.#undo.set(key, this.#committed.get(key));
      assign(this.#committed, key, value);
    }
    // The log is flushed in order, so a synchronous commit makes all earlier ones safe too.
    if (transaction.writes.size > 0 && transaction.isSynchronous) this.#flush();
    else if (this.#undo.size > 0) {
      this.#flushTimer ??= this.clock.schedule(this.#flushMs, () => this.#flush());
    }
    this.end(transaction, "ended");
    return true;
  }

  /** `PREPARE TRANSACTION`, which is always synchronous. @returns as `commit` */
  prepare(transaction: ServerTransaction, globalId: string): boolean {
    if (this.#prepared.has(globalId)) throw new SqlError("42710", `${globalId} is already in use`);
    if (!this.#mayCommit(transaction)) return false;
    transaction.state = "prepared";
    transaction.isSynchronous = true;
    this.#connected.delete(transaction);
    this.#prepared.set(globalId, transaction);
    this.#flush();
    return true;
  }

  /** `COMMIT PREPARED` or `ROLLBACK PREPARED`. @returns false if there is no such transaction */
  finishPrepared(globalId: string, state: "commit" | "rollback"): boolean {
    const transaction = this.#prepared.get(globalId);
    if (transaction === undefined) return false;
    this.#prepared.delete(globalId);
    if (state === "commit") this.commit(transaction);
    else this.end(transaction, "ended");
    return true;
  }

  /** Discards the transaction's writes and frees its locks. */
  end(transaction: ServerTransaction, state: "failed" | "ended" | "lost"): void {
    transaction.state = state;
    transaction.idleTimer?.cancel();
    if (state !== "failed") this.#connected.delete(transaction);
    for (const key of transaction.writes.keys()) this.#locks.delete(key);
    transaction.writes.clear();
    for (const wake of [...transaction.waiters]) wake();
  }

  #mayCommit(transaction: ServerTransaction): boolean {
    const isHealthy = transaction.state === "open" || transaction.state === "prepared";
    if (isHealthy && !transaction.violatesDeferredConstraint) return true;
    this.end(transaction, "ended");
    if (isHealthy) throw new SqlError("23505", "a deferred constraint is violated");
    return false;
  }

  #flush(): void {
    this.#undo.clear();
    this.#flushTimer?.cancel();
    this.#flushTimer = undefined;
  }

  #waitFor(holder: ServerTransaction, waiter: ServerTransaction, ms?: number): Promise<void> {
    for (let next = holder.waitsFor; next !== undefined; next = next.waitsFor) {
      if (next === waiter) throw new SqlError("40P01", "deadlock detected");
    }
    return new Promise((resolve, reject) => {
      const wake = (error?: Error): void => {
        timer?.cancel();
        for (const one of [holder, waiter]) one.waiters.delete(wake);
        waiter.waitsFor = undefined;
        if (error === undefined) resolve();
        else reject(error);
      };
      const timedOut = (): void => wake(new SqlError("55P03", "the lock timeout has passed"));
      const timer = ms === undefined ? undefined : this.clock.schedule(ms, timedOut);
      waiter.waitsFor = holder;
      for (const one of [holder, waiter]) one.waiters.add(wake);
    });
  }
}

function assign(values: Writes, key: string, value: string | undefined): void {
  if (value === undefined) values.delete(key);
  else values.set(key, value);
}
