/**
 * Chooses where a process keeps its replica: in a file if that is faster and possible, else in
 * memory. A server always tries the file. A command does so only for a store so large that loading
 * its checkpoint takes longer than loading SQLite.
 */

import { cacheRoot } from "../../../../../platform/files/cache-directory.ts";
import type { LogCache } from "../../../../../ports/shared-log.ts";
import { StoreFailure } from "../../../../../ports/store.ts";
import type { LogUrl } from "../../../../../storage/store-url.ts";
import type { LogPosition } from "../log-frame.ts";
import type { LogStoreOptions } from "../log-ports.ts";
import { MemoryReplica, type RecordBlocks, type Replica } from "../replica.ts";
import type { CacheCopy } from "./cache-copy.ts";
import {
  cacheFullError,
  copiesIn,
  sizeOfCopy,
  slotOf,
  slotsWithOldData,
  storeDirectory,
} from "./cache-layout.ts";
import type { FileCache } from "./file-cache.ts";

/** A command makes a cache from a checkpoint of this size, and reopens a database of that size. */
export const checkpointBytesMin = 256 * 1024;
const databaseBytesMin = 256 * 1024;

/** So many servers of one store on one machine get a cache. Commands use only the first slot. */
const slotsMax = 16;

/** Never fails: without a usable cache, the replica is in memory. */
export async function openReplica(url: LogUrl, options: LogStoreOptions): Promise<Replica> {
  const { cacheDirectory, ports, settings } = options.log ?? {};
  // If the caller supplies the blobs, the URL does not identify the store, so no cache can be
  // chosen.
  if (cacheDirectory === undefined && ports?.blobs !== undefined) return new MemoryReplica();
  const root = cacheDirectory ?? cacheRoot(settings?.env ?? process.env);
  if (root === undefined) {
    reportUnusable(options, "there is no home directory");
    return new MemoryReplica();
  }
  const replica = new CachedReplica(storeDirectory(root, url), options);
  await replica.reopen();
  return replica;
}

class CachedReplica implements Replica {
  onLost: Replica["onLost"];
  readonly #store: string;
  readonly #options: LogStoreOptions;
  readonly #isCommand: boolean;
  #records: Omit<Replica, "replace"> = new MemoryReplica();
  #files: FileCache | undefined;
  #replacing: Promise<unknown> = Promise.resolve();
  #erasing: Promise<void> = Promise.resolve();
  #closed: Promise<void> | undefined;

  constructor(store: string, options: LogStoreOptions) {
    this.#store = store;
    this.#options = options;
    this.#isCommand = options.accessMode === "multi-process";
  }

  get position(): LogPosition {
    return this.#records.position;
  }

  get cache(): LogCache | undefined {
    return this.#records.cache;
  }

  get: Replica["get"] = (name) => this.#records.get(name);
  getMany: Replica["getMany"] = (names) => this.#records.getMany(names);
  tagOf: Replica["tagOf"] = (name) => this.#records.tagOf(name);
  list: Replica["list"] = (prefix, options) => this.#records.list(prefix, options);
  scan: Replica["scan"] = (prefix, options) => this.#records.scan(prefix, options);
  changesSince: Replica["changesSince"] = (...args) => this.#records.changesSince(...args);
  hasMoreKeysThan: Replica["hasMoreKeysThan"] = (count) => this.#records.hasMoreKeysThan(count);
  waitForCapacity: Replica["waitForCapacity"] = () => this.#records.waitForCapacity();
  snapshot: Replica["snapshot"] = () => this.#records.snapshot();
  checkpoint: Replica["checkpoint"] = (signal) => this.#records.checkpoint(signal);

  applyFrame(...[entries, position]: Parameters<Replica["applyFrame"]>): void {
    const isRekeyed = position.keyNote !== this.position.keyNote;
    this.#records.applyFrame(entries, position);
    if (isRekeyed) this.#eraseOutdatedSlots(position.keyNote);
  }

  async reopen(): Promise<void> {
    if (this.#isCommand && sizeOfCopy(copiesIn(slotOf(this.#store, 0))[0]) < databaseBytesMin)
      return;
    // The same failure recurs in `replace`, which reports it.
    const copy = await this.#withFiles((files) => files.reopen()).catch(() => undefined);
    this.#records = copy ?? this.#records;
  }

  replace(...[checkpoint, blocks]: Parameters<Replica["replace"]>): Promise<void> {
    const memory = new MemoryReplica();
    this.#records = memory;
    const replacing = this.#newCopy(checkpoint, blocks).then(async (copy) => {
      this.#eraseOutdatedSlots(checkpoint.position.keyNote);
      if (copy === undefined) await memory.replace(checkpoint, blocks);
      else this.#records = copy;
    });
    this.#replacing = replacing.catch(() => {});
    return replacing;
  }

  /** Never fails. */
  close(): Promise<void> {
    this.#closed ??= (async () => {
      await this.#replacing;
      await this.#files?.close();
      this.#eraseOutdatedSlots(this.position.keyNote);
      await this.#erasing;
    })();
    return this.#closed;
  }

  /** Undefined if the records are to be kept in memory. */
  async #newCopy({ position, size }: Parameters<Replica["replace"]>[0], blocks: RecordBlocks) {
    const isLarge = size >= checkpointBytesMin;
    const isWanted = !this.#isCommand || isLarge || this.#files !== undefined;
    if (!isWanted || this.#closed !== undefined) return undefined;
    let sourceError: unknown;
    async function* read() {
      try {
        yield* blocks;
      } catch (error) {
        sourceError = error;
        throw error;
      }
    }
    try {
      return await this.#withFiles((files) => files.renew(position, read()));
    } catch (error) {
      if (sourceError !== undefined) throw sourceError;
      // A store that is too large for a server's disk will hardly fit into its memory.
      const isFull = error instanceof StoreFailure && error.kind === "full";
      if (isFull && isLarge && !this.#isCommand) throw cacheFullError(error);
      reportUnusable(this.#options, error instanceof Error ? error.message : String(error));
      await this.#files?.close();
      return undefined;
    }
  }

  /** Loads SQLite, which an application that has bundled lockd may lack. */
  async #withFiles<T>(use: (files: FileCache) => Promise<T>): Promise<T> {
    const { FileCache } = await import("./file-cache.ts");
    this.#files ??= new FileCache({
      store: this.#store,
      slots: this.#isCommand ? 1 : slotsMax,
      mayLoseLocks: this.#isCommand,
      onDamage: (copy, cause) => this.#onDamage(copy, cause),
    });
    return use(this.#files);
  }

  #onDamage(copy: CacheCopy, cause: StoreFailure): StoreFailure {
    const detail = `the local cache was thrown away: ${cause.message}`;
    const reason = new StoreFailure("outdated", detail, { cause });
    if (copy === this.#records) {
      this.#records = new MemoryReplica();
      this.#options.onNotice?.("storage.log.cache_discarded", { reason: cause.message });
      this.onLost?.(reason);
    }
    return reason;
  }

  /** Empties this store's unused slots if they hold data from before its current storage keys. */
  #eraseOutdatedSlots(encryptionMetadata: string | undefined): void {
    if (encryptionMetadata === undefined) return;
    const erase = async (): Promise<void> => {
      const slots = slotsWithOldData(this.#store, encryptionMetadata);
      if (slots.length > 0) await (await import("./file-cache.ts")).emptySlots(slots);
    };
    this.#erasing = this.#erasing.then(erase).catch(() => {});
  }
}

/** Only a server reports this, because it then needs memory for the whole store. */
function reportUnusable({ accessMode, onNotice }: LogStoreOptions, reason: string): void {
  if (accessMode === "multi-process") return;
  const advice = "all records are kept in memory; set LOCKD_CACHE_DIR to a local directory";
  onNotice?.("storage.log.cache_unusable", { reason, advice });
}
