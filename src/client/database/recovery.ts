/**
 * Finishes the transactions that wait for a database because their program has died, and deletes
 * the outcome rows that nobody needs any more. Every step is safe at any time and in any number of
 * programs at once: looking an outcome up waits for a transaction that is still open.
 */
import { deciderName } from "../../api/deciders.ts";
import { failure, LockdApiError } from "../../api/errors.ts";
import type { Transactions, TxnResult } from "../../api/transactions.ts";
import { pause } from "../../engine/ports/clock.ts";
import type { ClientClock } from "../../platform/client-ports.ts";
import { withinGrace } from "../../platform/pause.ts";
import { mintTxnId } from "../txn/own-txn.ts";
import type { ClientLogger } from "../types.ts";
import {
  databaseParticipant,
  type Participant,
  parseRowId,
  rowPrefixOf,
  serverTooOldError,
  storeParticipant,
} from "./participants.ts";
import type { DatabaseAdapter, OutcomeRow, ResourceManager, SettleResult } from "./ports.ts";

/** Milliseconds between searches for prepared transactions, and between deletions of rows. */
const recoveryIntervalMs = 5_000;

/** Milliseconds between searches for rows that a crash has left behind. */
const leftOverIntervalMs = 3_600_000;

/** A transaction that was prepared less than this long ago is left to its own program. */
const preparedMsMin = 2_000;

/**
 * Milliseconds that starting, probing and closing wait for a store or database that does not
 * respond.
 */
const waitMsMax = 5_000;

export interface RecoveryDependencies {
  readonly transactions: Pick<Transactions, "decide" | "list">;
  readonly clock: ClientClock;
  readonly logger: Pick<ClientLogger, "warn">;
  /** Called for each prepared transaction that recovery finishes. */
  readonly onSettled?: ((result: TxnResult) => void) | undefined;
}

/** A prepared participant. A further database does not say when it was prepared. */
interface Prepared {
  readonly participant: Participant;
  readonly sinceMs?: number;
}

/** The recovery of one store, and of the further databases that were added, from one database. */
export class Recovery<Handle> {
  readonly adapter: DatabaseAdapter<Handle>;
  readonly clock: ClientClock;
  readonly logger: RecoveryDependencies["logger"];
  readonly #deps: RecoveryDependencies;
  readonly #managers = new Map<string, ResourceManager<unknown>>();
  /** The ids of rows whose participants have finished. */
  readonly #finished = new Set<string>();
  readonly #closing = new AbortController();
  readonly #loops: Promise<void>[] = [];
  /** The row ids that the previous search found prepared. */
  #seen: ReadonlySet<string> = new Set();

  constructor(deps: RecoveryDependencies, adapter: DatabaseAdapter<Handle>) {
    this.adapter = adapter;
    this.clock = deps.clock;
    this.logger = deps.logger;
    this.#deps = deps;
  }

  get isClosed(): boolean {
    return this.#closing.signal.aborted;
  }

  /** Settles what is prepared now, and then goes on in the background. Never rejects. */
  async start(): Promise<void> {
    await this.#settleFirst();
    this.#loops.push(
      this.#repeat(recoveryIntervalMs, () => this.#settleDue()),
      this.#repeat(recoveryIntervalMs, () => this.#deleteRows()),
      this.#repeat(leftOverIntervalMs, () => this.#reportLeftOver(), 0),
    );
  }

  /** Includes a further database from now on, and settles what is prepared in it. */
  async add(manager: ResourceManager<unknown>): Promise<void> {
    this.#managers.set(manager.name, manager);
    if (this.#loops.length === 0) return;
    await this.#settleFirst();
    this.#loops.push(this.#reportLeftOver().catch((error: unknown) => this.#warn(error)));
  }

  /** Does all of the work once. @throws when a store or database cannot be searched */
  async settle(): Promise<SettleResult> {
    const result = await this.#settlePrepared(() => true);
    await this.#reportLeftOver().finally(() => this.#deleteRows());
    return result;
  }

  /** Has a row deleted with the next batch. Its participant must have finished. Never rejects. */
  async forget(rowId: string): Promise<void> {
    this.#finished.add(rowId);
    if (this.isClosed) await this.#briefly(this.#deleteRows());
  }

  /** Tries whether a transaction could commit now. @throws the reason why not */
  async probe(): Promise<void> {
    const passed = this.adapter.begin().then(async (open) => {
      await open.prepare([mintTxnId(this.clock.wallMs())]).finally(() => open.rollback());
      return true;
    });
    if (await withinGrace(this.clock, passed, AbortSignal.abort(), waitMsMax)) return;
    throw failure("database_unavailable", `${deciderName(this.adapter.decider)} does not respond`);
  }

  /** Stops, and deletes the finished rows. Never rejects. */
  async close(): Promise<void> {
    this.#closing.abort();
    await this.#briefly(Promise.all(this.#loops).then(() => this.#deleteRows()));
  }

  async #settleFirst(): Promise<void> {
    await this.#briefly(this.#settlePrepared(() => true));
  }

  async #settleDue(): Promise<void> {
    const seen = this.#seen;
    const dueMs = this.clock.wallMs() - preparedMsMin;
    // What was seen before is due whatever the clocks say.
    const { unsettled } = await this.#settlePrepared(
      ({ participant, sinceMs = Infinity }) => sinceMs <= dueMs || seen.has(participant.rowId),
    );
    if (unsettled[0] !== undefined) throw unsettled[0].error;
  }

  async #settlePrepared(isDue: (prepared: Prepared) => boolean): Promise<SettleResult> {
    // A participant that is down must not keep the others waiting.
    const searches = [...this.#managers.values()].map((manager) => this.#preparedIn(manager));
    const settled: TxnResult[] = [];
    const unsettled: { txnId: string; error: unknown }[] = [];
    const seen = new Set<string>();
    const settleAll = async (search: Promise<Prepared[]>): Promise<void> => {
      for (const prepared of await search) {
        const { participant } = prepared;
        const { txnId, database } = parseRowId(participant.rowId);
        seen.add(participant.rowId);
        if (this.isClosed || !isDue(prepared)) continue;
        try {
          const row = await this.adapter.outcome(participant.rowId);
          if (row === "commit" && database === undefined) await this.#commitFurther(txnId);
          const state = await participant.report(row);
          await this.forget(participant.rowId);
          if (state === undefined) continue;
          settled.push({ txnId, state });
          this.#deps.onSettled?.({ txnId, state });
        } catch (error) {
          unsettled.push({ txnId, error });
        }
      }
    };
    const results = await Promise.allSettled([this.#preparedInStore(), ...searches].map(settleAll));
    this.#seen = seen;
    for (const result of results) if (result.status === "rejected") throw result.reason;
    return { settled, unsettled };
  }

  /** Commits the further databases of a store's transaction, whose rows must show first. */
  async #commitFurther(txnId: string): Promise<void> {
    const prefix = rowPrefixOf(txnId);
    for await (const rows of this.#pages(prefix)) {
      for (const { txnId: rowId, state } of rows) {
        if (!rowId.startsWith(prefix)) return;
        const { database } = parseRowId(rowId);
        if (database === undefined || state !== "commit") continue;
        const participant = this.#participantOf(rowId);
        if (participant === undefined) throw missingDatabaseError(txnId, database);
        await participant.report(state);
      }
    }
  }

  async *#pages(after?: string): AsyncGenerator<readonly OutcomeRow[]> {
    let rows = await this.adapter.rows(after);
    for (; rows.length > 0; rows = await this.adapter.rows(rows.at(-1)?.txnId)) yield rows;
  }

  async #preparedInStore(): Promise<Prepared[]> {
    const { decider } = this.adapter;
    const call = { signal: this.#closing.signal };
    const found: Prepared[] = [];
    let cursor: string | undefined;
    do {
      const request = { state: "pending", decider, cursor };
      // A server before 0.3.0 refuses the filter over a WebSocket, and ignores it over HTTP.
      const page = await this.#deps.transactions.list(request, call).catch((error: unknown) => {
        const isRefused = error instanceof LockdApiError && error.code === "invalid_body";
        throw isRefused ? serverTooOldError(error) : error;
      });
      for (const txn of page.transactions.filter((one) => one.decider === decider)) {
        found.push({ participant: this.#store(txn.txnId), sinceMs: txn.updatedAtUnix * 1_000 });
      }
      cursor = page.cursor || undefined;
    } while (cursor !== undefined);
    return found;
  }

  async #preparedIn(manager: ResourceManager<unknown>): Promise<Prepared[]> {
    const { decider } = this.adapter;
    const txnIds = await manager.prepared(decider);
    return txnIds.map((txnId) => ({ participant: databaseParticipant(manager, decider, txnId) }));
  }

  /** Reports every row once more, since its program may have died before it could delete it. */
  async #reportLeftOver(): Promise<void> {
    /** One failure of each participant. Its other rows are skipped, but not those of the others. */
    const failures = new Map<string | undefined, unknown>();
    for await (const rows of this.#pages()) {
      // What is still prepared is settled in the right order by the other search.
      const prepared = new Set((await this.#preparedInStore()).map((one) => one.participant.rowId));
      for (const { txnId: rowId, state } of rows) {
        if (this.isClosed) return;
        const { database } = parseRowId(rowId);
        const participant = failures.has(database) ? undefined : this.#participantOf(rowId);
        if (participant === undefined || this.#finished.has(rowId) || prepared.has(rowId)) continue;
        try {
          await participant.report(state);
          await this.forget(rowId);
        } catch (error) {
          if (!isOfOtherStore(error)) failures.set(database, error);
        }
      }
    }
    for (const error of failures.values()) throw error;
  }

  /** Undefined for a database that this program has not added. */
  #participantOf(rowId: string): Participant | undefined {
    const { txnId, database } = parseRowId(rowId);
    if (database === undefined) return this.#store(txnId);
    const manager = this.#managers.get(database);
    return manager && databaseParticipant(manager, this.adapter.decider, txnId);
  }

  #store(txnId: string): Participant {
    const store = { txnId, transactions: this.#deps.transactions };
    return storeParticipant(store, this.adapter.decider, this.clock);
  }

  async #deleteRows(): Promise<void> {
    const rowIds = [...this.#finished];
    if (rowIds.length === 0) return;
    await this.adapter.forget(rowIds);
    for (const rowId of rowIds) this.#finished.delete(rowId);
  }

  /** Runs a task until closed, without keeping the process alive. An outage is logged once. */
  async #repeat(intervalMs: number, task: () => Promise<void>, firstMs = intervalMs) {
    const { signal } = this.#closing;
    if (firstMs > 0) await pause(this.clock, firstMs, signal);
    for (let isFailing = false; !signal.aborted; await pause(this.clock, intervalMs, signal)) {
      try {
        await task();
        isFailing = false;
      } catch (error) {
        if (!isFailing && !signal.aborted) this.#warn(error);
        isFailing = true;
      }
    }
  }

  /** Waits a short time for work that goes on by itself afterwards, and logs its failure. */
  async #briefly(work: Promise<unknown>): Promise<void> {
    const logged = work.catch((error: unknown) => this.#warn(error));
    await withinGrace(this.clock, logged, AbortSignal.abort(), waitMsMax);
  }

  #warn(error: unknown): void {
    const fields = { decider: this.adapter.decider, error: String(error) };
    this.logger.warn("client.database.recovery_failed", fields);
  }
}

function missingDatabaseError(txnId: string, database: string): Error {
  const detail =
    `transaction ${txnId} is committed, but ${deciderName(database)} must commit its part first; ` +
    "add that database by with(pool), or by --with URL of `lockd txn settle`";
  return failure("txn_pending", detail);
}

/** True if the store does not know the row's transaction, or this client may not decide it. */
function isOfOtherStore(error: unknown): boolean {
  return error instanceof LockdApiError && (error.status === 404 || error.status === 403);
}
