/**
 * Finishes recorded transactions: at startup, during traffic, in the sweep, and singly on
 * request. Every step is idempotent, so a crash during recovery is recovered like any other.
 */

import { preparedError } from "../../api/deciders.ts";
import { failure, LockdApiError } from "../../api/errors.ts";
import type { ResolveResult } from "../../api/transactions.ts";
import { type Monotonic, within } from "../../ports/clock.ts";
import type { NamedObject } from "../../ports/store.ts";
import { txnReplayIntervalMs, txnReplayRecordsMax, txnReplayRunMsMax } from "../limits.ts";
import { callStore, scanPages, unlessDamaged } from "../store-failure.ts";
import type { SweepPhase } from "../sweep/sweeper.ts";
import { type Finisher, markerPhase } from "./apply/finisher.ts";
import { type OutcomeApplier, stateOrThrow, type TxnStatus } from "./apply/outcome-applier.ts";
import { dueOutcome } from "./decide/decide-txn.ts";
import type { TxnServices } from "./dependencies.ts";
import type { DistributedRecovery } from "./distributed-commit.ts";
import type { TxnRouter } from "./route/router.ts";
import { decodeTxn } from "./txn-codec.ts";
import type { SweepMode } from "./txn-meter.ts";
import {
  isDecided,
  isKey,
  isLocal,
  isPrepared,
  type Outcome,
  type Participant,
  type TxnRecord,
  type TxnState,
  txnName,
  txnPrefix,
} from "./txn-record.ts";

/** Longest time in milliseconds that a consumer waits for a recovery scan. */
const txnReplayInlineMsMax = 250;

/** Transactions recovered concurrently. */
const txnRecoveryConcurrency = 512;

interface Dependencies extends Omit<TxnServices, "messages"> {
  readonly router: TxnRouter;
  readonly distributed: DistributedRecovery;
  readonly applier: Pick<OutcomeApplier, "applyHere">;
  readonly finisher: Finisher;
}

export class Recovery {
  /** Resolves when startup recovery has finished every transaction that it can. */
  started: Promise<void> = Promise.resolve();
  readonly #deps: Dependencies;
  #cursor: string | undefined;
  #lastRunAt: Monotonic | undefined;
  #running: Promise<void> | undefined;
  #isStopped = false;
  #isStarting = false;

  constructor(deps: Dependencies) {
    this.#deps = deps;
  }

  /** Phases of the sweep, which may stop between two records. */
  get phases(): readonly SweepPhase[] {
    return [
      {
        prefix: txnPrefix,
        record: async (object, _run, mode) => {
          await this.#recoverAll(this.#dueRecords([object], mode), mode);
        },
      },
      markerPhase(this.#deps),
    ];
  }

  start(): void {
    this.#isStarting = true;
    this.started = this.#start().finally(() => {
      this.#isStarting = false;
    });
  }

  /**
   * If this process is the only writer, loads all records and finishes those that are due; reads
   * are served meanwhile. Never rejects: failures are retried during traffic.
   */
  async #start(): Promise<void> {
    const { log, meter, store } = this.#deps;
    if (!store.capabilities.exclusive) return;
    const due: TxnRecord[] = [];
    try {
      const found = (record: TxnRecord): void => {
        if (this.#isRecoverable(record)) due.push(record);
      };
      await log.load(found, (name, error) => meter.reportUnreadable(name, error, "replay"));
    } catch (error) {
      meter.log("warn", "txn.load.error", { error: String(error) });
      return;
    }
    await this.#recoverAll(due, "replay");
  }

  /** Called on requests; occasionally scans a page of records in the background. */
  onRequest(): void {
    const { store, log } = this.#deps;
    // Most transactions leave no record: where others write, scan only if this process uses them.
    if (store.capabilities.exclusive || log.isUsed) void this.#scanIfDue();
  }

  /**
   * As `onRequest`, but before every dequeue, even in a process that uses no transactions: a
   * committed message must not be redelivered. Undefined when there is nothing to wait for.
   */
  beforeDequeue(): Promise<void> | undefined {
    const { clock } = this.#deps;
    // Apply the decisions of a crashed process before delivering the first message.
    if (this.#isStarting) return within(clock, txnReplayRunMsMax, this.started);
    const scan = this.#scanIfDue();
    return scan && within(clock, txnReplayInlineMsMax, scan);
  }

  /**
   * Applies the commits that a process has recorded and not applied to all keys, because a query
   * reads only the keys. The only writer of a store does that when it starts. @throws store errors
   */
  async beforeQuery(): Promise<void> {
    const { store, settings } = this.#deps;
    if (store.capabilities.exclusive) return await this.beforeDequeue();
    const isOpen = (one: Participant): boolean =>
      !one.applied && isKey(one) && isLocal(settings, one);
    for await (const page of scanPages(store, txnPrefix, { limit: txnReplayRecordsMax })) {
      const commits = page.flatMap(({ name, bytes }) => {
        const read = unlessDamaged(() => decodeTxn(name, bytes));
        return "value" in read && read.value.state === "commit" ? read.value : [];
      });
      const unapplied = commits.filter(({ participants }) => participants.some(isOpen));
      await this.#recoverAll(unapplied, "transparent");
    }
  }

  /** Starts no further scans, and waits for the one in progress. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.started;
    await this.#running;
  }

  /** Finishes one transaction if it is due. @throws txn_not_found, errors from applying */
  async replay(txnId: string): Promise<TxnState> {
    const { log, meter, keys, clock } = this.#deps;
    const label = (state?: string): string => state ?? "unknown";
    return meter.time("replay", { txn_id: txnId }, label, async () => {
      const record = await log.find(txnId);
      if (record === undefined) return (await log.requireMarker(txnId)).state;
      if (dueOutcome(record, keys.nowMs()) === undefined) return record.state;
      const startedMs = clock.monotonicMs();
      const { state, error } = await this.finish(record, "manual");
      const fields = { txn_id: txnId, state, duration_ms: clock.monotonicMs() - startedMs };
      if (error !== undefined) {
        meter.count("txn.sweep.failed", ["manual"]);
        meter.log("warn", "txn.replay.failed", { ...fields, error: String(error) });
        throw error;
      }
      meter.count("txn.sweep.applied", ["manual"]);
      meter.log("info", "txn.replay.complete", fields);
      return state;
    });
  }

  /**
   * Finishes a transaction that is due, on all islands that are still in the cluster. A removed
   * island that returns asks the voters for its outcomes.
   */
  async finish(record: TxnRecord, mode: SweepMode): Promise<TxnStatus> {
    const { distributed, finisher, router } = this.#deps;
    if (record.shared === true && isDecided(record)) {
      const removed = await distributed.removedIslands();
      if (awaitsOnly(record, ({ backendHash }) => removed.includes(backendHash))) {
        await finisher.abandon(record, mode, true);
        return { state: record.state };
      }
    }
    return this.#abandonIfOverdue(record, mode, () => router.finish(record, mode));
  }

  /**
   * An operator's last resort. Applies the real outcome if it can be found out; otherwise `forced`,
   * on this island only. If `forced` is the outcome, stops sending it to those that do not respond.
   * @throws txn_pending, txn_prepared, tc_unavailable
   */
  async resolve(txnId: string, forced: Outcome | undefined): Promise<ResolveResult> {
    const own = await this.#deps.log.find(txnId);
    if (isPrepared(own)) {
      if (forced === undefined) throw preparedError(own);
      return this.#force(txnId, forced, own.decider);
    }
    try {
      await this.#deps.distributed.catchUp(txnId);
      const state = await this.replay(txnId).catch((error: unknown) =>
        this.#stopSending(txnId, forced, error),
      );
      if (state !== "pending") return { txnId, state };
    } catch (error) {
      const isInDoubt = error instanceof LockdApiError && /^(tc_|txn_not_found)/.test(error.code);
      const record = await this.#deps.log.find(txnId);
      if (!isInDoubt || record?.state !== "pending") throw error;
      if (forced !== undefined) return this.#force(txnId, forced);
      throw failure("tc_unavailable", `nobody can tell the outcome: ${error.detail}`);
    }
    const detail = `transaction ${txnId} is not decided yet; commit it or roll it back`;
    throw failure("txn_pending", detail);
  }

  /** Starts a scan of one page if one is due; undefined otherwise. */
  #scanIfDue(): Promise<void> | undefined {
    const { clock, store, settings, log, meter } = this.#deps;
    if (store.capabilities.exclusive && log.size === 0) return undefined;
    const now = clock.monotonicMs();
    // With a longer interval than the default, the first scan also waits for a full interval.
    if (settings.replayIntervalMs > txnReplayIntervalMs) this.#lastRunAt ??= now;
    const isEarly =
      this.#lastRunAt !== undefined && now - this.#lastRunAt < settings.replayIntervalMs;
    if (isEarly || this.#running !== undefined || this.#isStopped || this.#isStarting) {
      return undefined;
    }
    this.#lastRunAt = now;
    this.#running = this.#scanPage(() => clock.monotonicMs() - now > txnReplayRunMsMax)
      .catch((error: unknown) => {
        meter.log("warn", "txn.replay.failed", { error: String(error) });
      })
      .finally(() => {
        this.#running = undefined;
      });
    return this.#running;
  }

  async #scanPage(isOver: () => boolean): Promise<void> {
    const { store } = this.#deps;
    const options = { after: this.#cursor, limit: txnReplayRecordsMax };
    const { objects, more } = await callStore(() => store.scan(txnPrefix, options));
    const due = this.#dueRecords(objects, "transparent");
    const started = await this.#recoverAll(due, "transparent", isOver);
    if (started === due.length) {
      this.#cursor = more ? objects.at(-1)?.name : undefined;
      return;
    }
    // Interrupted: the next scan resumes after the last transaction that was started.
    const last = due[started - 1];
    if (last !== undefined) this.#cursor = txnName(last.txnId);
  }

  /** Decodes the records and keeps those that are due. */
  #dueRecords(objects: readonly NamedObject[], mode: SweepMode): readonly TxnRecord[] {
    const { meter } = this.#deps;
    return objects.flatMap(({ name, bytes }) => {
      try {
        const record = decodeTxn(name, bytes);
        return this.#isRecoverable(record) ? record : [];
      } catch (error) {
        meter.reportUnreadable(name, error, mode);
        return [];
      }
    });
  }

  /**
   * Finishes the records concurrently, so that their writes are batched. Returns how many it
   * started before it had to stop.
   */
  async #recoverAll(
    records: readonly TxnRecord[],
    mode: SweepMode,
    isOver = (): boolean => false,
  ): Promise<number> {
    if (records.length === 0) return 0;
    const { meter, clock } = this.#deps;
    const startedMs = clock.monotonicMs();
    let started = 0;
    let failed = 0;
    const work = async (): Promise<void> => {
      for (let record = records[started]; record !== undefined; record = records[started]) {
        if (this.#isStopped || isOver()) return;
        started += 1;
        const { error } = await this.#recover(record, mode).catch((error: unknown) => ({
          error,
        }));
        if (error === undefined) continue;
        failed += 1;
        const { txnId, state } = record;
        const fields = { txn_id: txnId, state, error: String(error) };
        meter.log("warn", "txn.recovery.failed", fields);
      }
    };
    const width = Math.min(txnRecoveryConcurrency, records.length);
    const fields = { mode, transactions: records.length };
    await meter.time(
      "sweep",
      fields,
      () => mode,
      () => Promise.all(Array.from({ length: width }, work)),
    );
    meter.count("txn.sweep.applied", [mode], started - failed);
    meter.count("txn.sweep.failed", [mode], failed);
    meter.log("info", "txn.sweeper.summary", {
      mode,
      looked: records.length,
      applied: started - failed,
      failed,
      duration_ms: clock.monotonicMs() - startedMs,
    });
    return started;
  }

  /** True if it is due and needs no other island; an island's resolver ends the rest. */
  #isRecoverable(record: TxnRecord): boolean {
    const { keys, settings, distributed } = this.#deps;
    if (dueOutcome(record, keys.nowMs()) === undefined) return false;
    if (record.shared !== true) return true;
    if (!isDecided(record)) return !distributed.hasResolver;
    const open = record.participants.filter(({ applied }) => !applied);
    return open.length === 0 || open.some((one) => isLocal(settings, one));
  }

  /** Distributed transactions are applied here only: an absent island must not stall a scan. */
  async #recover(record: TxnRecord, mode: SweepMode): Promise<TxnStatus> {
    if (record.shared !== true) return this.finish(record, mode);
    return this.#abandonIfOverdue(record, mode, () => this.#deps.router.finishHere(record, mode));
  }

  /** Runs `finish`. If that fails for an outcome whose retries have run out, gives it up. */
  async #abandonIfOverdue(
    record: TxnRecord,
    mode: SweepMode,
    finish: () => Promise<TxnStatus>,
  ): Promise<TxnStatus> {
    const { meter, keys, finisher } = this.#deps;
    if (!isDecided(record)) meter.count("txn.sweep.pending_expired", [mode]);
    const status = await finish();
    const isOverdue = isDecided(record) && record.expiresAtMs <= keys.nowMs();
    if (status.error === undefined || !isOverdue) return status;
    await finisher.abandon(record, mode);
    // A manual replay reports the unreachable participants; automatic recovery is done with them.
    return mode === "manual" ? status : { state: status.state };
  }

  /** Abandons the fan-out of the outcome `forced`, if only that has failed. @throws `error` */
  async #stopSending(txnId: string, forced: Outcome | undefined, error: unknown): Promise<Outcome> {
    const { log, finisher, settings } = this.#deps;
    if (forced === undefined || (error as { code?: string }).code !== "txn_fanout_failed")
      throw error;
    await finisher.idle();
    const record = await log.find(txnId);
    if (record === undefined || !isDecided(record) || record.state !== forced) throw error;
    if (!awaitsOnly(record, (one) => !isLocal(settings, one))) throw error;
    await finisher.abandon(record, "manual", true);
    return forced;
  }

  /** The operator takes the place of the voters, or of the database `decider`. */
  async #force(txnId: string, state: Outcome, decider?: string): Promise<ResolveResult> {
    const { meter, distributed, applier, router } = this.#deps;
    const request = { txnId, state, decider, trigger: "cleanup" } as const;
    const status = await (decider === undefined
      ? applier.applyHere(await distributed.recordForced(request))
      : router.decideForLease(request));
    // The database's own report has come first.
    if (status.state !== state) return { txnId, state: stateOrThrow(status) };
    meter.count("txn.heuristic");
    meter.log("error", "txn.heuristic", { txn_id: txnId, state, reason: "forced by an operator" });
    return { txnId, state: stateOrThrow(status), heuristic: true };
  }
}

/** True if some participants have yet to apply the outcome, and all of them are of this kind. */
function awaitsOnly({ participants }: TxnRecord, isOfKind: (one: Participant) => boolean): boolean {
  const open = participants.filter(({ applied }) => !applied);
  return open.length > 0 && open.every(isOfKind);
}
