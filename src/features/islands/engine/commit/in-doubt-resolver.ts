/**
 * Ends the distributed transactions that no client call ends: this island has voted and learned no
 * outcome, holds participants past their deadline, or has yet to reach another island with an
 * outcome. After a failure only one transaction is tried in each round, so that a thousand in doubt
 * cost no more than one.
 */

import { scanPages, unlessDamaged } from "../../../../engine/store-failure.ts";
import { stateOrThrow } from "../../../../engine/transactions/apply/outcome-applier.ts";
import type { TxnServices } from "../../../../engine/transactions/dependencies.ts";
import { isInDoubt } from "../../../../engine/transactions/explain/explain-txn.ts";
import type { Recovery } from "../../../../engine/transactions/recovery.ts";
import { decodeTxn } from "../../../../engine/transactions/txn-codec.ts";
import {
  isDecided,
  isLocal,
  type Outcome,
  type TxnRecord,
  txnPrefix,
} from "../../../../engine/transactions/txn-record.ts";
import { pause } from "../../../../ports/clock.ts";
import { listLimitMax } from "../../../../ports/store.ts";
import { outcomeOverdueMs } from "../consensus/acceptor.ts";
import type { Island, IslandTransactions } from "../consensus/island.ts";
import type { DistributedRouter } from "./distributed-router.ts";
import { type Enlister, isLeaderless, monitorLeader } from "./leader-calls.ts";
import type { PaxosDecider } from "./paxos-decider.ts";
import type { Resolutions } from "./resolutions.ts";

/** Transactions that are resolved concurrently, after a first one has succeeded. */
const concurrencyMax = 128;

/** Milliseconds between rounds while there is no leader that would send outcomes to this island. */
const leaderlessIntervalMs = 1_000;

interface Job {
  readonly txnId: string;
  /** "leader", "voters", or the hashes of islands. Jobs that wait for the same thing fail alike. */
  readonly waitsFor: string;
  run(): Promise<unknown>;
}

export interface ResolverDependencies extends Omit<TxnServices, "messages"> {
  readonly recovery: Pick<Recovery, "started" | "finish">;
  readonly resolutions: Pick<Resolutions, "resolve">;
  readonly distributed: Pick<DistributedRouter, "learn">;
  readonly enlister: Pick<Enlister, "enlist">;
  readonly paxos: Pick<PaxosDecider, "inquire" | "pruneEnlistments">;
}

export class InDoubtResolver implements IslandTransactions {
  readonly #deps: ResolverDependencies;
  readonly #applying = new Set<Promise<void>>();
  /** By `Job.waitsFor`: the transaction that failed last. The next round begins after it. */
  readonly #lastFailed = new Map<string, string>();
  /** By `Job.waitsFor`. An island that is down must not hold up the jobs that do not need it. */
  readonly #runningGroups = new Map<string, Promise<void>>();
  #sleep = new AbortController();
  #inDoubtCount = 0;
  #warnedAtMs = -Infinity;
  /** The last term in which this island has asked the voters about all its pending records. */
  #inquiredTerm = -1;

  constructor(deps: ResolverDependencies) {
    this.#deps = deps;
  }

  async undecidedIds(): Promise<readonly string[]> {
    const records = await this.#readDistributed();
    return records.filter((record) => !isDecided(record)).map(({ txnId }) => txnId);
  }

  inDoubtCount(): number {
    return this.#inDoubtCount;
  }

  onLearned(txnId: string, state: Outcome): void {
    const applying = this.#applyLearned(txnId, state).catch((error: unknown) => {
      const fields = { txn_id: txnId, state, error: String(error) };
      this.#deps.meter.log("warn", "txn.recovery.failed", fields);
    });
    this.#applying.add(applying);
    void applying.finally(() => this.#applying.delete(applying));
  }

  wake(): void {
    this.#sleep.abort();
  }

  /** Runs until the engine closes; never rejects. */
  async run(island: Island): Promise<void> {
    const { clock, settings, meter, recovery, paxos } = this.#deps;
    const { ended } = island;
    ended.addEventListener("abort", () => this.wake(), { once: true });
    await recovery.started;
    while (!ended.aborted) {
      this.#sleep = new AbortController();
      await this.#round(island).catch((error: unknown) => {
        meter.log("warn", "txn.replay.failed", { error: String(error) });
      });
      paxos.pruneEnlistments();
      const intervalMs = isLeaderless(island) ? leaderlessIntervalMs : outcomeOverdueMs;
      await pause(clock, Math.min(intervalMs, settings.replayIntervalMs), this.#sleep.signal);
    }
    await Promise.all([...this.#applying, ...this.#runningGroups.values()]);
  }

  async #round(island: Island): Promise<void> {
    const { keys, log } = this.#deps;
    const { options, unlearned, ended } = island;
    // Prefer the cache: this runs every few seconds, for as long as anything is in doubt.
    const cached = log.inMemory()?.filter(({ shared }) => shared === true);
    const records = cached ?? (await this.#readDistributed());
    const inDoubt = records.filter((record) => isInDoubt(record, keys.nowMs()));
    const overdue = unlearned.overdue();
    this.#inDoubtCount = new Set([...inDoubt.map(({ txnId }) => txnId), ...overdue.keys()]).size;
    if (!records.every(isDecided)) monitorLeader(island);
    // Another server may have decided without notifying this island, which need not have voted.
    const hasNoLeader = isLeaderless(island);
    if (hasNoLeader) this.#inquiredTerm = -1;
    const term = hasNoLeader ? -1 : (options.node.liveLeader()?.term ?? this.#inquiredTerm);
    const inquires = hasNoLeader || term !== this.#inquiredTerm;
    const jobs = [
      ...records
        .filter(({ txnId }) => !overdue.has(txnId))
        .flatMap((record) => this.#jobForRecord(island, record, inquires) ?? []),
      ...[...overdue].map(([txnId, { state }]) => this.#jobForVote(unlearned, txnId, state)),
    ].sort((one, other) => (one.txnId < other.txnId ? -1 : 1));
    const groups = Map.groupBy(jobs, ({ waitsFor }) => waitsFor);
    if (!groups.has("voters")) this.#inquiredTerm = term;
    for (const [waitsFor, group] of groups) {
      if (this.#runningGroups.has(waitsFor)) continue;
      const running = this.#runGroup(waitsFor, group, ended).then((isDone) => {
        this.#runningGroups.delete(waitsFor);
        if (isDone && waitsFor === "voters") this.#inquiredTerm = term;
      });
      this.#runningGroups.set(waitsFor, running);
    }
    for (const name of this.#lastFailed.keys())
      if (!groups.has(name)) this.#lastFailed.delete(name);
  }

  /** True if all jobs have succeeded; never rejects. */
  async #runGroup(waitsFor: string, jobs: readonly Job[], ended: AbortSignal): Promise<boolean> {
    const last = this.#lastFailed.get(waitsFor) ?? "";
    const rotated = [
      ...jobs.filter(({ txnId }) => txnId > last),
      ...jobs.filter(({ txnId }) => txnId <= last),
    ];
    const stuck = await firstFailure(rotated, ended);
    if (stuck === undefined || ended.aborted) return stuck === undefined;
    this.#lastFailed.set(waitsFor, stuck.txnId);
    // The fan-out has logged its own warning.
    const isLogged = (stuck.error as { code?: string }).code === "txn_fanout_failed";
    const nowMs = this.#deps.clock.monotonicMs();
    const warns = !isLogged && nowMs - this.#warnedAtMs >= outcomeOverdueMs;
    if (warns) this.#warnedAtMs = nowMs;
    const fields = { txn_id: stuck.txnId, waiting: jobs.length, error: String(stuck.error) };
    this.#deps.meter.log(warns ? "warn" : "debug", "txn.in_doubt", fields);
    return false;
  }

  #jobForRecord(island: Island, record: TxnRecord, inquires: boolean): Job | undefined {
    const { clock, settings, keys, recovery, paxos, enlister } = this.#deps;
    const { txnId, participants, decidedAtMs, expiresAtMs } = record;
    const finish = async () => stateOrThrow(await recovery.finish(record, "replay"));
    if (isDecided(record)) {
      // A fresh outcome is still being applied by the call that decided it.
      if (Math.abs(clock.wallMs() - decidedAtMs) < outcomeOverdueMs) return undefined;
      const remote = participants.filter((one) => !one.applied && !isLocal(settings, one));
      const waitsFor = [...new Set(remote.map(({ backendHash }) => backendHash))].join();
      return { txnId, waitsFor, run: finish };
    }
    if (expiresAtMs <= keys.nowMs()) return { txnId, waitsFor: "leader", run: finish };
    if (!inquires) return undefined;
    const run = async (): Promise<void> => {
      const state = await paxos.inquire(txnId);
      if (state !== undefined) await this.#applyLearned(txnId, state);
      // A new leader must know all participants, to check the rights of whoever joins or decides.
      else if (!isLeaderless(island)) await enlister.enlist(record);
    };
    return { txnId, waitsFor: "voters", run };
  }

  /** Proposes the state that this island has accepted, which completes the interrupted decision. */
  #jobForVote(unlearned: Island["unlearned"], txnId: string, state: Outcome): Job {
    const run = async (): Promise<void> => {
      await this.#deps.resolutions
        .resolve({ txnId, state, trigger: "replay" })
        .catch((error: unknown) => {
          if ((error as { code?: string }).code !== "txn_not_found") throw error;
        });
      unlearned.delete(txnId);
    };
    return { txnId, waitsFor: "leader", run };
  }

  async #applyLearned(txnId: string, state: Outcome): Promise<void> {
    const { log, distributed } = this.#deps;
    const stored = (await log.find(txnId)) ?? (await log.findMarker(txnId));
    if (stored?.shared !== true || stored.state === state) return;
    // If an operator has forced the opposite outcome here, this fails and reports the split.
    stateOrThrow(await distributed.learn({ txnId, state, trigger: "cleanup" }));
  }

  /** Skips damaged records, which recovery reports. */
  async #readDistributed(): Promise<readonly TxnRecord[]> {
    const records: TxnRecord[] = [];
    for await (const page of scanPages(this.#deps.store, txnPrefix, { limit: listLimitMax })) {
      for (const { name, bytes } of page) {
        const read = unlessDamaged(() => decodeTxn(name, bytes));
        if ("value" in read && read.value.shared === true) records.push(read.value);
      }
    }
    return records;
  }
}

/** Runs the first job alone, then the others in batches, until one fails. */
async function firstFailure(jobs: readonly Job[], ended: AbortSignal) {
  for (let at = 0; at < jobs.length && !ended.aborted; at += at === 0 ? 1 : concurrencyMax) {
    const some = jobs.slice(at, at === 0 ? 1 : at + concurrencyMax);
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
