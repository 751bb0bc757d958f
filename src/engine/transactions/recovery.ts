/**
 * Finishes recorded transactions: at startup, during traffic, in the idle sweep, and singly on
 * request. Every step is idempotent, so a crash during recovery is recovered like any other.
 */
import { txnReplayIntervalMs, txnReplayRecordsMax, txnReplayRunMsMax } from "../limits.ts";
import { type Monotonic, within } from "../ports/clock.ts";
import type { NamedObject } from "../ports/store.ts";
import { callStore } from "../store-failure.ts";
import type { SweepPhase } from "../sweep/sweeper.ts";
import type { Coordinator, Settled } from "./coordinator.ts";
import { endingOf } from "./decide-txn.ts";
import type { ExpiredMarkers, Finisher } from "./finisher.ts";
import { decodeTxn } from "./txn-codec.ts";
import { isLocal, type SweepMode, type TxnParts } from "./txn-parts.ts";
import { isDecided, markerPrefix, type TxnRecord, txnName, txnPrefix } from "./txn-record.ts";

/** Longest time in milliseconds that a consumer waits for a recovery scan. */
const txnReplayInlineMsMax = 250;

/** Transactions recovered concurrently. */
const txnRecoveryWidth = 512;

export class Recovery {
  /** Resolves when startup recovery has finished every transaction that it can. */
  started: Promise<void> = Promise.resolve();
  readonly #parts: TxnParts;
  readonly #coordinator: Coordinator;
  readonly #finisher: Finisher;
  readonly #markers: ExpiredMarkers;
  #cursor: string | undefined;
  #lastRunAt: Monotonic | undefined;
  #running: Promise<void> | undefined;
  #isStopped = false;
  #isStarting = false;

  constructor(
    parts: TxnParts,
    coordinator: Coordinator,
    finisher: Finisher,
    markers: ExpiredMarkers,
  ) {
    this.#parts = parts;
    this.#coordinator = coordinator;
    this.#finisher = finisher;
    this.#markers = markers;
  }

  /** Phases of the idle sweep, which stops between two records when a request arrives. */
  get phases(): readonly SweepPhase[] {
    return [
      {
        prefix: txnPrefix,
        record: async (object) => {
          await this.#driveAll(this.#due([object], "idle"), "idle");
        },
      },
      { prefix: markerPrefix, record: (marker) => this.#markers.forget(marker) },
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
    const { log, meter, options } = this.#parts;
    if (!options.store.capabilities.exclusive) return;
    const due: TxnRecord[] = [];
    try {
      const found = (record: TxnRecord): void => {
        if (this.#isOurs(record)) due.push(record);
      };
      await log.load(found, (name, error) => meter.unreadable(name, error, "replay"));
    } catch (error) {
      meter.log("warn", "txn.load.error", { error: String(error) });
      return;
    }
    await this.#driveAll(due, "replay");
  }

  /** Called on requests; occasionally scans a page of records in the background. */
  traffic(): void {
    const { options, log } = this.#parts;
    // Most transactions leave no record: on a shared store, scan only if this process uses them.
    if (options.store.capabilities.exclusive || log.isUsed) void this.#look();
  }

  /**
   * As `traffic`, but before every dequeue, even in a process that uses no transactions: a
   * committed message must not be redelivered. Undefined when there is nothing to wait for.
   */
  messageTraffic(): Promise<void> | undefined {
    const { clock } = this.#parts.options;
    // Apply the decisions of a crashed process before delivering the first message.
    if (this.#isStarting) return within(clock, txnReplayRunMsMax, this.started);
    const look = this.#look();
    return look && within(clock, txnReplayInlineMsMax, look);
  }

  /** Starts no further scans, and waits for the one in progress. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.started;
    await this.#running;
    await this.#markers.stop();
  }

  /** Finishes one transaction if it is due. @throws txn_not_found, errors from applying */
  async replay(txnId: string): Promise<TxnRecord["state"]> {
    const { log, meter, shell, options } = this.#parts;
    const label = (state?: string): string => state ?? "unknown";
    return meter.time("replay", { txn_id: txnId }, label, async () => {
      const record = await log.find(txnId);
      if (record === undefined) return (await log.remembered(txnId)).state;
      if (!isDue(record, shell.nowUnix())) return record.state;
      const startedMs = options.clock.monotonicMs();
      const { state, error } = await this.drive(record, "manual");
      const fields = { txn_id: txnId, state, duration_ms: options.clock.monotonicMs() - startedMs };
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

  /** Starts a scan of one page if one is due; undefined otherwise. */
  #look(): Promise<void> | undefined {
    const { options, settings, log, meter } = this.#parts;
    const { clock, store } = options;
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
    this.#running = this.#page(() => clock.monotonicMs() - now > txnReplayRunMsMax)
      .catch((error: unknown) => {
        meter.log("warn", "txn.replay.failed", { error: String(error) });
      })
      .finally(() => {
        this.#running = undefined;
      });
    return this.#running;
  }

  async #page(isOver: () => boolean): Promise<void> {
    const { store } = this.#parts.options;
    const options = { after: this.#cursor, limit: txnReplayRecordsMax };
    const { objects, more } = await callStore(() => store.scan(txnPrefix, options));
    const due = this.#due(objects, "transparent");
    const begun = await this.#driveAll(due, "transparent", isOver);
    if (begun === due.length) {
      this.#cursor = more ? objects.at(-1)?.name : undefined;
      return;
    }
    // Interrupted: the next scan resumes after the last transaction that was started.
    const last = due[begun - 1];
    if (last !== undefined) this.#cursor = txnName(last.txnId);
  }

  /** Decodes the records and keeps those that are due. */
  #due(objects: readonly NamedObject[], mode: SweepMode): readonly TxnRecord[] {
    const { meter } = this.#parts;
    return objects.flatMap(({ name, bytes }) => {
      try {
        const record = decodeTxn(name, bytes);
        return this.#isOurs(record) ? record : [];
      } catch (error) {
        meter.unreadable(name, error, mode);
        return [];
      }
    });
  }

  /**
   * Finishes the records concurrently, so that their writes are batched. Returns how many it
   * started before it had to stop.
   */
  async #driveAll(
    records: readonly TxnRecord[],
    mode: SweepMode,
    isOver = (): boolean => false,
  ): Promise<number> {
    if (records.length === 0) return 0;
    const { meter, options } = this.#parts;
    const startedMs = options.clock.monotonicMs();
    let begun = 0;
    let failed = 0;
    const work = async (): Promise<void> => {
      for (let record = records[begun]; record !== undefined; record = records[begun]) {
        if (this.#isStopped || isOver()) return;
        begun += 1;
        const { error } = await this.drive(record, mode, record.shared).catch((error: unknown) => ({
          error,
        }));
        if (error === undefined) continue;
        failed += 1;
        const { txnId, state } = record;
        const fields = { txn_id: txnId, state, error: String(error) };
        meter.log("warn", "txn.recovery.failed", fields);
      }
    };
    const width = Math.min(txnRecoveryWidth, records.length);
    const fields = { mode, transactions: records.length };
    await meter.time(
      "sweep",
      fields,
      () => mode,
      () => Promise.all(Array.from({ length: width }, work)),
    );
    meter.count("txn.sweep.applied", [mode], begun - failed);
    meter.count("txn.sweep.failed", [mode], failed);
    meter.log("info", "txn.sweeper.summary", {
      mode,
      looked: records.length,
      applied: begun - failed,
      failed,
      duration_ms: options.clock.monotonicMs() - startedMs,
    });
    return begun;
  }

  /** Due, and to be ended without other islands; the `Chaser` has the patience for the rest. */
  #isOurs(record: TxnRecord): boolean {
    const { shell, options } = this.#parts;
    if (!isDue(record, shell.nowUnix())) return false;
    if (record.shared !== true) return true;
    if (!isDecided(record)) return options.island === undefined;
    const open = record.participants.filter(({ applied }) => !applied);
    return open.length === 0 || open.some((one) => isLocal(this.#parts, one));
  }

  /** Ends a transaction that is due, as far as it can be. */
  async drive(record: TxnRecord, mode: SweepMode, localOnly = false): Promise<Settled> {
    const { meter, shell } = this.#parts;
    if (!isDecided(record)) meter.count("txn.sweep.pending_expired", [mode]);
    const settled = await this.#coordinator.settle(endingOf(record), {
      isTolerant: true,
      mode,
      localOnly,
    });
    const isOverdue = isDecided(record) && record.expiresAtUnix <= shell.nowUnix();
    if (settled.error === undefined || !isOverdue) return settled;
    await this.#finisher.abandon(record, mode);
    // A manual replay reports the unreachable participants; automatic recovery is done with them.
    return mode === "manual" ? settled : { ...settled, error: undefined };
  }
}

/** Decided, or pending beyond its deadline. */
function isDue(record: TxnRecord, nowUnix: number): boolean {
  return isDecided(record) || record.expiresAtUnix <= nowUnix;
}
