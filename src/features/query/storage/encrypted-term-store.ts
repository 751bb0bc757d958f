/** The index of an encrypted store. A worker thread holds it in memory and serves lookups. */
import { failure } from "../../../api/errors.ts";
import { untilAborted } from "../../../platform/pause.ts";
import type { Clock, ScheduledCall } from "../../../ports/clock.ts";
import { StoreFailure } from "../../../ports/store.ts";
import type { Telemetry } from "../../../ports/telemetry.ts";
import type { OpenState } from "./document-terms.ts";
import type { EncryptedIndex, EncryptedIndexService } from "./encrypted-index.ts";
import { type IndexEncryption, packBatch } from "./index-messages.ts";
import { IndexThread } from "./index-thread.ts";
import {
  type BatchOutcome,
  type KeyLookup,
  type LookupResult,
  type Publication,
  type RecordBatch,
  type TermStore,
  unpublished,
} from "./term-store.ts";

/** Shortest time between two snapshots of a running process. */
const snapshotIntervalMs = 60_000;

/**
 * A snapshot is written only if it saves the next process this many times its own duration. While
 * this process runs, a snapshot helps only after a crash; on closing it helps every later start.
 */
const gainMin = { running: 4, closing: 0.5 } as const;

interface EncryptedTermStoreDependencies {
  readonly directory: string;
  readonly encryption: IndexEncryption;
  /** For large states that are not files in the directory. */
  readonly openState?: OpenState | undefined;
  readonly clock: Clock;
  readonly telemetry: Telemetry;
  /** Called when the index stops serving lookups and has to catch up again. */
  readonly onLost: () => void;
}

export class EncryptedTermStore implements TermStore {
  readonly #dependencies: EncryptedTermStoreDependencies;
  readonly #thread: IndexThread<EncryptedIndexService>;
  /** Claims need not reach other processes: each rebuilds its own copy, and the last one stays. */
  readonly #rebuilding = new Set<string>();
  /** As of the worker's last response. */
  position: ReturnType<EncryptedIndex["position"]> = { cursor: undefined, isServing: false };
  #snapshotTimer: ScheduledCall | undefined;
  #isStarted = false;

  constructor(dependencies: EncryptedTermStoreDependencies) {
    this.#dependencies = dependencies;
    const { directory, encryption, openState } = dependencies;
    this.#thread = new IndexThread({ directory, encryption }, openState);
  }

  cursor(): Promise<string | undefined> {
    return this.#call("cursor", []);
  }

  async apply(batch: RecordBatch): Promise<BatchOutcome> {
    const { packed, buffer } = packBatch(batch);
    const wasServing = this.position.isServing;
    const outcome = await this.#call("apply", [packed], [buffer]);
    // The first catch-up may have taken long, so its result is saved at once.
    if (this.position.isServing && !wasServing) this.#saveIn(0);
    else if (this.#snapshotTimer === undefined) this.#saveIn(snapshotIntervalMs);
    return outcome;
  }

  async find({ signal, ...lookup }: KeyLookup): Promise<LookupResult> {
    const incomplete = { kind: "incomplete", publication: unpublished } as const;
    if (!this.position.isServing) return incomplete;
    try {
      return (await untilAborted(this.#call("find", [lookup]), signal)) ?? incomplete;
    } catch (error) {
      // The worker died. The next call starts another one, which reports that it has to catch up.
      if (error instanceof StoreFailure && error.kind === "unavailable") return incomplete;
      throw error;
    }
  }

  async status(namespace: string): Promise<Publication> {
    return this.position.isServing ? this.#call("status", [namespace]) : unpublished;
  }

  renew(): Promise<void> {
    return this.#call("renew", []);
  }

  async claimRebuild(namespace: string): Promise<boolean> {
    if (this.#rebuilding.has(namespace)) return false;
    this.#rebuilding.add(namespace);
    await this.#call("admit", [namespace]).catch((error: unknown) => {
      this.#rebuilding.delete(namespace);
      throw error;
    });
    return true;
  }

  /** @throws index_unavailable, StoreFailure when the result cannot be saved */
  async endRebuild(namespace: string): Promise<void> {
    this.#rebuilding.delete(namespace);
    if (await this.#call("handOver", [namespace])) return;
    const detail = `the index of ${namespace} does not fit into a quarter of the memory`;
    throw failure("index_unavailable", `${detail}; its queries read every document`);
  }

  /** Ends a running load or batch early; only `close` may follow. */
  async interrupt(): Promise<void> {
    if (this.#isStarted) await this.#call("interrupt", []).catch(() => {});
  }

  async close(): Promise<void> {
    this.#snapshotTimer?.cancel();
    if (this.#isStarted) await this.#save(gainMin.closing);
    await this.#thread.stop();
  }

  #saveIn(delayMs: number): void {
    this.#snapshotTimer?.cancel();
    this.#snapshotTimer = this.#dependencies.clock.schedule(delayMs, () => {
      this.#snapshotTimer = undefined;
      void this.#save(gainMin.running);
    });
  }

  /** Never rejects: the worker logs a failure, and if it has died there is nothing to save. */
  #save(gain: number): Promise<void> {
    return this.#call("save", [gain]).catch(() => {});
  }

  async #call<M extends keyof EncryptedIndex>(
    method: M,
    args: Parameters<EncryptedIndexService[M]>,
    transfer?: ArrayBuffer[],
  ): Promise<Awaited<ReturnType<EncryptedIndex[M]>>> {
    this.#isStarted = true;
    const { value, position, log } = await this.#thread.call(method, args, transfer);
    for (const [level, ...record] of log) this.#dependencies.telemetry[level](...record);
    const wasServing = this.position.isServing;
    this.position = position;
    if (wasServing && !position.isServing) this.#dependencies.onLost();
    return value as Awaited<ReturnType<EncryptedIndex[M]>>;
  }
}
