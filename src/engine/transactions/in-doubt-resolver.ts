/**
 * Ends the shared transactions that nobody else ends: this island has voted and heard nothing,
 * holds one past its deadline, or has yet to tell another island. What fails is tried for one
 * transaction only, so that a thousand in doubt cost no more than one.
 */
import type { Island, IslandTxns } from "../consensus/island.ts";
import { type Monotonic, pause } from "../ports/clock.ts";
import { listLimitMax } from "../ports/store.ts";
import { scanPages, unlessDamaged } from "../store-failure.ts";
import { isInDoubt } from "./explain-txn.ts";
import type { Recovery } from "./recovery.ts";
import { decodeTxn } from "./txn-codec.ts";
import { isLocal, type TxnParts } from "./txn-parts.ts";
import { isDecided, type Outcome, type TxnRecord, txnPrefix } from "./txn-record.ts";

/** Milliseconds after its vote at which an island asks for an outcome that it has not heard. */
const unheardMs = 5_000;

/** Transactions that are pursued at once, after one has shown that it can be done. */
const widthMax = 128;

/** Votes whose outcome is awaited; beyond that, transactions wait for their deadlines. */
const unheardMax = 100_000;

interface Job {
  readonly txnId: string;
  /** Jobs that wait for the same fail alike. */
  readonly waitsFor: string;
  run(): Promise<unknown>;
}

export class InDoubtResolver implements IslandTxns {
  readonly #parts: TxnParts;
  readonly #recovery: Recovery;
  readonly #unheard = new Map<string, { readonly state: Outcome; readonly at: Monotonic }>();
  readonly #following = new Set<Promise<void>>();
  /**
   * For each thing waited for, the transaction that has failed last; the next one is tried next.
   */
  #failed = new Map<string, string>();
  #sleep = new AbortController();
  #inDoubt = 0;
  /** The term in which this island has asked about all that it holds. */
  #inquiredTerm = -1;

  constructor(parts: TxnParts, recovery: Recovery) {
    this.#parts = parts;
    this.#recovery = recovery;
  }

  readonly held = async (): Promise<readonly string[]> =>
    (await this.#records()).filter((record) => !isDecided(record)).map(({ txnId }) => txnId);

  readonly inDoubt = (): number => this.#inDoubt;

  readonly accepted = (txnId: string, state: Outcome): void => {
    const at = this.#unheard.get(txnId)?.at ?? this.#parts.options.clock.monotonicMs();
    if (this.#unheard.size < unheardMax) this.#unheard.set(txnId, { state, at });
  };

  readonly told = (txnId: string, state: Outcome): void => {
    this.heard(txnId);
    const following = this.#follow(txnId, state).catch((error: unknown) => {
      this.#parts.meter.log("warn", "txn.recovery.failed", {
        txn_id: txnId,
        state,
        error: String(error),
      });
    });
    this.#following.add(following);
    void following.finally(() => this.#following.delete(following));
  };

  heard(txnId: string): void {
    this.#unheard.delete(txnId);
  }

  /** True if this island has voted on it a while ago, and has not heard the outcome. */
  isOverdue(txnId: string): boolean {
    const nowMs = this.#parts.options.clock.monotonicMs();
    return nowMs - (this.#unheard.get(txnId)?.at ?? nowMs) >= unheardMs;
  }

  /** All of which `isOverdue` is true, each with the Unix time of this island's vote. */
  overdue(): ReadonlyMap<string, number> {
    const { clock } = this.#parts.options;
    const offsetMs = clock.wallMs() - clock.monotonicMs();
    const late = [...this.#unheard].filter(([txnId]) => this.isOverdue(txnId));
    return new Map(late.map(([txnId, { at }]) => [txnId, Math.floor((at + offsetMs) / 1000)]));
  }

  wake(): void {
    this.#sleep.abort();
  }

  /** Ends with the engine; never rejects. */
  async run(island: Island): Promise<void> {
    const { options, settings, meter, shared } = this.#parts;
    const { ended } = island.parts;
    ended.addEventListener("abort", () => this.wake(), { once: true });
    await this.#recovery.started;
    while (!ended.aborted) {
      this.#sleep = new AbortController();
      await this.#round(island).catch((error: unknown) => {
        meter.log("warn", "txn.replay.failed", { error: String(error) });
      });
      shared().leading.tidy();
      await pause(
        options.clock,
        Math.min(unheardMs, settings.replayIntervalMs),
        this.#sleep.signal,
      );
    }
    await Promise.all(this.#following);
  }

  async #round(island: Island): Promise<void> {
    const { shell, meter } = this.#parts;
    // This runs every few seconds, for as long as anything is in doubt.
    const known = this.#parts.log.inMemory()?.filter(({ shared }) => shared === true);
    const records = known ?? (await this.#records());
    const doubtful = records.filter((record) => isInDoubt(record, shell.nowUnix()));
    this.#inDoubt = new Set([...doubtful.map(({ txnId }) => txnId), ...this.overdue().keys()]).size;
    // A former leader may have decided without telling, and this island may not have voted.
    const term = island.parts.node.liveLeader()?.term ?? this.#inquiredTerm;
    const jobs = this.#jobs(records, term !== this.#inquiredTerm);
    const failed = new Map<string, string>();
    const pursue = async ([waitsFor, all]: readonly [string, readonly Job[]]): Promise<void> => {
      const last = this.#failed.get(waitsFor) ?? "";
      const line = [
        ...all.filter(({ txnId }) => txnId > last),
        ...all.filter(({ txnId }) => txnId <= last),
      ];
      const stuck = await firstFailure(line, island.parts.ended);
      if (stuck === undefined || island.parts.ended.aborted) return;
      failed.set(waitsFor, stuck.txnId);
      // The fan-out has warned of that itself.
      const isSaid = (stuck.error as { code?: string }).code === "txn_fanout_failed";
      meter.log(isSaid ? "debug" : "warn", "txn.in_doubt", {
        txn_id: stuck.txnId,
        waiting: all.length,
        error: String(stuck.error),
      });
    };
    await Promise.all([...Map.groupBy(jobs, ({ waitsFor }) => waitsFor)].map(pursue));
    this.#failed = failed;
    if (!failed.has("voters")) this.#inquiredTerm = term;
  }

  #jobs(records: readonly TxnRecord[], inquires: boolean): readonly Job[] {
    const { shell, shared, joins, options } = this.#parts;
    const jobs = new Map<string, Job>();
    for (const record of records) {
      const { txnId, participants, decidedAtMs, expiresAtUnix } = record;
      const drive = async (): Promise<void> =>
        throwing(await this.#recovery.drive(record, "replay"));
      if (isDecided(record)) {
        const away = participants.filter((one) => !one.applied && !isLocal(this.#parts, one));
        const waitsFor = [...new Set(away.map(({ backendHash }) => backendHash))].join();
        // A fresh one is still in the hands of the call that decided it.
        const isLeft = Math.abs(options.clock.wallMs() - decidedAtMs) >= unheardMs;
        if (isLeft) jobs.set(txnId, { txnId, waitsFor, run: drive });
      } else if (expiresAtUnix <= shell.nowUnix()) {
        jobs.set(txnId, { txnId, waitsFor: "leader", run: drive });
      } else if (inquires) {
        const run = async (): Promise<void> => {
          const state = await shared().inquire(txnId);
          // A new leader must know every part, to check the rights of whoever joins or decides.
          await (state === undefined ? joins.announce(record) : this.#follow(txnId, state));
        };
        jobs.set(txnId, { txnId, waitsFor: "voters", run });
      }
    }
    for (const [txnId, { state }] of this.#unheard) {
      if (!this.isOverdue(txnId)) continue;
      const run = async (): Promise<void> => {
        await shared()
          .settle({ txnId, state }, { isTolerant: true, mode: "replay" })
          .catch((error: unknown) => {
            if ((error as { code?: string }).code !== "txn_not_found") throw error;
          });
        this.heard(txnId);
      };
      jobs.set(txnId, { txnId, waitsFor: "leader", run });
    }
    return [...jobs.values()].sort((one, other) => (one.txnId < other.txnId ? -1 : 1));
  }

  async #follow(txnId: string, state: Outcome): Promise<void> {
    const { log, shared } = this.#parts;
    const known = (await log.find(txnId)) ?? (await log.findMarker(txnId));
    // One that was forced the other way is refused, and reported.
    if (known?.shared !== true || known.state === state) return;
    throwing(await shared().follow({ txnId, state }, state, { isTolerant: true, localOnly: true }));
  }

  /** A damaged one is reported by recovery. */
  async #records(): Promise<readonly TxnRecord[]> {
    const records: TxnRecord[] = [];
    for await (const page of scanPages(this.#parts.options.store, txnPrefix, {
      limit: listLimitMax,
    })) {
      for (const { name, bytes } of page) {
        const read = unlessDamaged(() => decodeTxn(name, bytes));
        if ("value" in read && read.value.shared === true) records.push(read.value);
      }
    }
    return records;
  }
}

function throwing({ error }: { readonly error: unknown }): void {
  if (error !== undefined) throw error;
}

/** Runs the first job alone, then the others in batches, until one fails. */
async function firstFailure(jobs: readonly Job[], ended: AbortSignal) {
  for (let at = 0; at < jobs.length && !ended.aborted; at += at === 0 ? 1 : widthMax) {
    const some = jobs.slice(at, at === 0 ? 1 : at + widthMax);
    const results = await Promise.all(
      some.map(({ txnId, run }) =>
        run().then(
          () => [],
          (error: unknown) => [{ txnId, error }],
        ),
      ),
    );
    const [failure] = results.flat();
    if (failure !== undefined) return failure;
  }
  return undefined;
}
