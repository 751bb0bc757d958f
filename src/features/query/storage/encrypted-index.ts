/**
 * The index of an encrypted store, in its worker thread: a {@link MemoryIndex} that starts from the
 * newest snapshot and is saved as one now and then. Every process has its own. A snapshot only
 * saves work; it may be older than what was published, so lookups are served from it only after
 * it has caught up with the store.
 */

import { totalmem } from "node:os";
import type { MessagePort } from "node:worker_threads";
import { StoreFailure } from "../../../ports/store.ts";
import { type LogFields, type Telemetry, telemetryOf } from "../../../ports/telemetry.ts";
import { serveRequests } from "../../../storage/common/worker-thread.ts";
import { ContentFiles } from "../../../storage/disk/content-files.ts";
import { encryptedBodies } from "../../encryption/entry.ts";
import type { OpenState } from "./document-terms.ts";
import {
  freeBatch,
  type IndexEncryption,
  type IndexLimits,
  type RequestTo,
} from "./index-messages.ts";
import { IndexSnapshots } from "./index-snapshots.ts";
import { MemoryIndex } from "./memory-index.ts";
import {
  type BatchOutcome,
  type KeyLookup,
  type LookupResult,
  type Publication,
  type RecordBatch,
  unpublished,
} from "./term-store.ts";

/** About how fast a snapshot is written. */
const savedBytesPerMs = 400_000;

/**
 * Share of the memory limit that a new index may take. The rest is room to grow, so that an index
 * near the limit is not rebuilt over and over.
 */
const newIndexShare = 0.8;

interface EncryptedIndexDependencies {
  readonly snapshots: IndexSnapshots;
  readonly openState: OpenState;
  readonly limits: IndexLimits;
  readonly telemetry: Telemetry;
}

const log = "query.index.core";

export class EncryptedIndex {
  readonly #dependencies: EncryptedIndexDependencies;
  readonly #interruption = new AbortController();
  /** The index that batches go to; undefined before the first call. */
  #writable: MemoryIndex | undefined;
  /** The index that lookups use: the written one, or its predecessor until it is complete. */
  #serving: MemoryIndex | undefined;
  /** Number of the snapshot that this index began from and is saved as. */
  #number = 0;
  /** Time spent on indexing that the snapshot lacks; infinite when it has to be replaced. */
  #unsavedMs = 0;
  #saving: Promise<unknown> = Promise.resolve();

  constructor(dependencies: EncryptedIndexDependencies) {
    this.#dependencies = dependencies;
  }

  /**
   * Whether lookups are served, and at which cursor. There is no cursor while the serving index is
   * being replaced.
   */
  position(): { readonly isServing: boolean; readonly cursor: string | undefined } {
    const serving = this.#serving;
    const cursor = serving === this.#writable ? serving?.cursor : undefined;
    return { isServing: serving !== undefined, cursor };
  }

  /** Begins from the newest snapshot: at first, and after another process has rebuilt the index. */
  async cursor(): Promise<string | undefined> {
    const newest = this.#dependencies.snapshots.newest();
    if (this.#writable === undefined || newest > this.#number) await this.#load(newest || 1);
    return this.#writable?.cursor;
  }

  async apply(batch: RecordBatch): Promise<BatchOutcome> {
    const index = this.#writable;
    if (index === undefined || index.cursor !== batch.since) return "overtaken";
    const { openState, limits } = this.#dependencies;
    const bytesMax = limits.bytesMax * (index.wasComplete ? 1 : newIndexShare);
    const options = { ...limits, bytesMax, openState, signal: this.#interruption.signal };
    const startedMs = performance.now();
    const fits = await index.apply(batch, options).finally(() => {
      if (batch.records.length > 0) this.#unsavedMs += performance.now() - startedMs;
    });
    if (!fits) {
      this.#shrink(index);
      return "overtaken";
    }
    if (batch.complete) this.#replace(index, index);
    if (index.needsReplacing) {
      // The old index keeps serving if there is memory for both.
      const serving = index.bytes <= limits.bytesMax / 2 ? this.#serving : undefined;
      this.#replace(new MemoryIndex({ leftOut: [...index.leftOut] }), serving);
    }
    return "applied";
  }

  renew(): void {
    this.#startEmpty([]);
  }

  /** To be called before a rebuild: a namespace that was left out gets another chance. */
  async admit(namespace: string): Promise<void> {
    await this.cursor();
    const leftOut = [...(this.#writable?.leftOut ?? [])];
    if (leftOut.includes(namespace)) this.#startEmpty(leftOut.filter((one) => one !== namespace));
  }

  /**
   * Saves the index under the next number, which makes other processes adopt it. Returns false when
   * the namespace did not fit.
   */
  async handOver(namespace: string): Promise<boolean> {
    this.#number = Math.max(this.#number, this.#dependencies.snapshots.newest()) + 1;
    await this.#save(0);
    return this.#writable?.leftOut.has(namespace) !== true;
  }

  /** Undefined when the index has not caught up with the store yet. */
  async find(lookup: KeyLookup): Promise<LookupResult | undefined> {
    const index = this.#serving;
    try {
      return await index?.find(lookup);
    } catch (error) {
      if (index?.isClosed !== true) throw error;
      return this.find(lookup);
    }
  }

  status(namespace: string): Publication {
    return this.#serving?.status(namespace) ?? unpublished;
  }

  /**
   * Writes a snapshot if that spares the next process `gainMin` times the time it takes. A failure
   * is only logged: the older snapshot still serves.
   */
  async save(gainMin: number): Promise<void> {
    await this.#save(gainMin).catch((error: unknown) => {
      this.#dependencies.telemetry.warn(log, "index.snapshot_failed", { error: String(error) });
    });
  }

  /** Ends a running load or batch, and fails later ones. What has been indexed can be saved. */
  interrupt(): void {
    this.#interruption.abort(new StoreFailure("closed", "the index is being closed"));
  }

  async close(): Promise<void> {
    await this.#saving;
    this.#replace(undefined, undefined);
  }

  async #load(number: number): Promise<void> {
    const { snapshots, telemetry } = this.#dependencies;
    const { signal } = this.#interruption;
    this.#replace(undefined, undefined);
    await snapshots.tidy().catch((error: unknown) => {
      telemetry.warn(log, "index.tidy_failed", { error: String(error) });
    });
    const startedMs = performance.now();
    const loaded = await snapshots.read(number, signal).catch((error: unknown) => {
      signal.throwIfAborted();
      const reason = error instanceof Error ? error.message : String(error);
      telemetry.warn(log, "index.snapshot_refused", { file: snapshots.file(number), reason });
    });
    this.#number = number;
    if (loaded === undefined) return this.#startEmpty([]);
    this.#replace(loaded.index, undefined);
    this.#unsavedMs = loaded.hasRetiredKey ? Number.POSITIVE_INFINITY : 0;
    const ms = Math.round(performance.now() - startedMs);
    telemetry.info(log, "index.snapshot_loaded", { bytes: loaded.index.bytes, ms });
    this.#reportLeftOut(loaded.index.leftOut);
  }

  /**
   * Starts over after the index outgrew its limit. An index that was complete may only be full of
   * garbage, so namespaces are left out only if a new one does not fit.
   */
  #shrink(index: MemoryIndex): void {
    const largest = index.wasComplete ? [] : index.largest();
    this.#reportLeftOut(largest);
    this.#startEmpty([...index.leftOut, ...largest]);
  }

  #reportLeftOut(namespaces: Iterable<string>): void {
    const { telemetry, limits } = this.#dependencies;
    for (const namespace of namespaces) {
      telemetry.warn(log, "index.namespace_left_out", { namespace, bytes_max: limits.bytesMax });
    }
  }

  #startEmpty(leftOut: readonly string[]): void {
    this.#replace(new MemoryIndex({ leftOut }), undefined);
    this.#unsavedMs = Number.POSITIVE_INFINITY;
  }

  #replace(writable: MemoryIndex | undefined, serving: MemoryIndex | undefined): void {
    for (const old of [this.#writable, this.#serving]) {
      if (old !== writable && old !== serving) old?.close();
    }
    this.#writable = writable;
    this.#serving = serving;
  }

  /** One snapshot is written at a time; batches and lookups go on meanwhile. */
  #save(gainMin: number): Promise<void> {
    const saved = this.#saving.then(() => this.#saveNow(gainMin));
    this.#saving = saved.catch(() => {});
    return saved;
  }

  async #saveNow(gainMin: number): Promise<void> {
    const { snapshots, telemetry } = this.#dependencies;
    const index = this.#writable;
    if (index === undefined) return;
    const { bytes } = index;
    const unsavedMs = this.#unsavedMs;
    const newest = snapshots.newest();
    const isWorthIt = unsavedMs > (gainMin * bytes) / savedBytesPerMs;
    if (newest > this.#number || (newest === this.#number && !isWorthIt)) return;
    // What another process saved meanwhile is probably further along than an unfinished index.
    if (index !== this.#serving && snapshots.wasReplaced(this.#number)) return;
    this.#unsavedMs = 0;
    const startedMs = performance.now();
    try {
      await snapshots.write(this.#number, index);
    } catch (error) {
      this.#unsavedMs += unsavedMs;
      // The index was replaced meanwhile.
      if (index.isClosed) return;
      throw error;
    }
    const ms = Math.round(performance.now() - startedMs);
    telemetry.debug(log, "index.snapshot_saved", { bytes, ms });
  }
}

/** Share of the machine's or container's memory that an index may take. */
const memoryShare = 1 / 4;

/** Lookups wait about 0.1 s while a shard of this size is copied for a snapshot. */
const partBytesDefault = 128 * 1024 * 1024;

type LogRecord = readonly [level: keyof Telemetry, sys: string, event: string, fields?: LogFields];

/**
 * Every response also carries the index's position, and what it has logged since the last response.
 */
interface EncryptedIndexResponse<Value> {
  readonly value: Value;
  readonly position: ReturnType<EncryptedIndex["position"]>;
  readonly log: readonly LogRecord[];
}

export type EncryptedIndexService = {
  [M in keyof EncryptedIndex]: (
    ...given: Parameters<EncryptedIndex[M]>
  ) => EncryptedIndexResponse<Awaited<ReturnType<EncryptedIndex[M]>>>;
};

/** These do not wait for a load or a batch to end. */
const skipQueue: ReadonlySet<keyof EncryptedIndex> = new Set([
  "find",
  "status",
  "save",
  "interrupt",
]);

export async function serveEncryptedIndex(
  port: MessagePort,
  directory: string,
  encryption: IndexEncryption,
  openRemoteState?: OpenState,
): Promise<void> {
  const memory = Math.min(process.constrainedMemory() || totalmem(), totalmem());
  const bytesMax = Math.floor(memory * memoryShare);
  const limits = { bytesMax, partBytes: partBytesDefault, ...encryption.limits };
  const content = new ContentFiles(directory);
  const files = { getStream: (name: string) => content.read(name) };
  const bodies = await encryptedBodies(encryption.keys);
  const log: LogRecord[] = [];
  const index = new EncryptedIndex({
    snapshots: new IndexSnapshots(
      { ...encryption, directory, bytesMax: limits.bytesMax },
      bodies.cipher,
    ),
    openState: openRemoteState ?? ((name) => bodies.read(files, name)),
    limits,
    telemetry: telemetryOf((level) => (sys, event, fields = {}) => {
      log.push([level, sys, event, fields]);
    }),
  });
  const perform = async (
    request: RequestTo<EncryptedIndex>,
  ): Promise<EncryptedIndexResponse<unknown>> => {
    const call = index[request.method] as (...given: readonly unknown[]) => unknown;
    try {
      const value = await call.apply(index, request.given);
      return { value, position: index.position(), log: log.splice(0) };
    } finally {
      if (request.method === "apply") freeBatch(request.given[0]);
    }
  };
  serveRequests(port, `the index of ${directory}`, perform, ({ method }) => skipQueue.has(method));
}
