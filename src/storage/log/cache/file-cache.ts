/** A process's cache of one store: the slot that it holds, and the copy in it. */
import path from "node:path";
import { StoreFailure } from "../../../engine/ports/store.ts";
import { storeFailureOf } from "../../disk/sqlite-failure.ts";
import type { SqliteRows } from "../../disk/sqlite-rows.ts";
import { isLockIgnored } from "../../disk/working-locks.ts";
import type { LogMark } from "../log-frame.ts";
import type { RecordBlocks } from "../replica.ts";
import { CacheCopy } from "./cache-copy.ts";
import { createCopy, reopenCopy } from "./cache-file.ts";
import { copiesIn } from "./cache-place.ts";
import { CacheSlot, emptyUnusedSlots } from "./cache-slot.ts";

interface FileCacheParts {
  readonly store: string;
  /** How many of the store's slots may be tried. */
  readonly slots: number;
  /** Called when a copy turns out to be damaged; returns what to throw. */
  lost(copy: CacheCopy, cause: StoreFailure): StoreFailure;
}

export class FileCache {
  readonly #parts: FileCacheParts;
  #slot: CacheSlot | undefined;
  #copy: CacheCopy | undefined;

  constructor(parts: FileCacheParts) {
    this.#parts = parts;
  }

  /** The copy that an earlier process has left, if it is sound. @throws StoreFailure */
  async reopen(): Promise<CacheCopy | undefined> {
    const slot = await this.#held();
    const [copy, ...others] = copiesIn(slot.directory);
    const rows = copy === undefined || others.length > 0 ? undefined : reopenCopy(copy);
    if (rows !== undefined) return this.#use(rows);
    await slot.empty();
    return undefined;
  }

  /** A copy of a checkpoint in place of the last. @throws StoreFailure */
  async renew(mark: LogMark, blocks: RecordBlocks): Promise<CacheCopy> {
    await this.#copy?.discard();
    const slot = await this.#held();
    await slot.empty();
    await emptyUnusedSlots(path.dirname(this.#parts.store));
    try {
      return this.#use(await createCopy(slot.newCopy(), mark, blocks));
    } catch (error) {
      await slot.empty();
      throw storeFailureOf(error, slot.directory);
    }
  }

  /** Frees the slot. Never fails. */
  async close(): Promise<void> {
    await this.#copy?.close();
    this.#slot?.release();
    this.#slot = undefined;
  }

  async #held(): Promise<CacheSlot> {
    if (this.#slot?.isHeld === true) return this.#slot;
    this.#slot?.release();
    this.#slot = undefined;
    const { store, slots } = this.#parts;
    const slot = await CacheSlot.take(store, slots);
    // Outside Linux the check starts a process, which only a server can afford.
    if ((slots > 1 || process.platform === "linux") && (await isLockIgnored(slot.directory))) {
      slot.release();
      throw new StoreFailure("failed", `file locks do nothing in ${store}`);
    }
    this.#slot = slot;
    return slot;
  }

  #use(rows: SqliteRows): CacheCopy {
    const lost = (cause: StoreFailure): StoreFailure => {
      void copy.discard();
      return this.#parts.lost(copy, cause);
    };
    const copy = new CacheCopy(rows, lost);
    this.#copy = copy;
    return copy;
  }
}
