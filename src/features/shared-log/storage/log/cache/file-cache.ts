/** A process's cache of one store: the slot that it holds, and the copy in it. */

import { randomUUID } from "node:crypto";
import { chmodSync, existsSync, lstatSync, statSync, utimesSync } from "node:fs";
import { rm } from "node:fs/promises";
import path from "node:path";
import {
  fileSystemOf,
  whyUnreliableForSqlite,
} from "../../../../../platform/files/file-systems.ts";
import { makeDirectory } from "../../../../../platform/files/make-directory.ts";
import {
  checkOf,
  databaseLock,
  type LockCheck,
  sharedMemoryLock,
} from "../../../../../platform/files/own-locks.ts";
import type { ProcessLock } from "../../../../../platform/files/process-lock.ts";
import { storeFailureOf } from "../../../../../platform/files/sqlite-failure.ts";
import { StoreFailure } from "../../../../../ports/store.ts";
import { isLockIgnored } from "../../../../../storage/disk/lock-support.ts";
import { OwnerLock } from "../../../../../storage/disk/ownership.ts";
import type { SqliteRows } from "../../../../../storage/disk/sqlite-rows.ts";
import type { LogPosition } from "../log-frame.ts";
import type { RecordBlocks } from "../replica.ts";
import { CacheCopy } from "./cache-copy.ts";
import { createCopy, reopenCopy } from "./cache-file.ts";
import { copiesIn, removeCopy, slotOf, slotsIn, storesIn } from "./cache-layout.ts";

interface FileCacheOptions {
  readonly store: string;
  /** How many of the store's slots may be tried. */
  readonly slots: number;
  /** True outside a server: a program that reads the cache's files drops its locks on them. */
  readonly mayLoseLocks: boolean;
  /** Called when a copy turns out to be damaged; returns what to throw. */
  onDamage(copy: CacheCopy, cause: StoreFailure): StoreFailure;
}

export class FileCache {
  readonly #options: FileCacheOptions;
  #slot: CacheSlot | undefined;
  #copy: CacheCopy | undefined;

  constructor(options: FileCacheOptions) {
    this.#options = options;
  }

  /** The copy that an earlier process has left, if it is sound. @throws StoreFailure */
  async reopen(): Promise<CacheCopy | undefined> {
    const slot = await this.#holdSlot();
    const [copy, ...others] = copiesIn(slot.directory);
    const rows = copy === undefined || others.length > 0 ? undefined : reopenCopy(copy);
    if (rows !== undefined) return this.#use(rows, slot);
    await slot.empty();
    return undefined;
  }

  /** Replaces the current copy by one loaded from a checkpoint. @throws StoreFailure */
  async renew(position: LogPosition, blocks: RecordBlocks): Promise<CacheCopy> {
    await this.#copy?.discard();
    const slot = await this.#holdSlot();
    await slot.empty();
    await emptyUnusedSlots(path.dirname(this.#options.store));
    try {
      return this.#use(await createCopy(await slot.newCopy(), position, blocks), slot);
    } catch (error) {
      await slot.empty();
      throw storeFailureOf(error, slot.directory, slot.directory);
    }
  }

  /** Frees the slot. Never fails. */
  async close(): Promise<void> {
    await this.#copy?.close();
    this.#slot?.release();
    this.#slot = undefined;
  }

  async #holdSlot(): Promise<CacheSlot> {
    if (this.#slot?.isHeld === true) return this.#slot;
    this.#slot?.release();
    this.#slot = undefined;
    const { store, slots } = this.#options;
    const slot = await CacheSlot.take(store, slots);
    // Outside Linux the check starts a process, which only a server can afford.
    if ((slots > 1 || process.platform === "linux") && (await isLockIgnored(slot.directory))) {
      slot.release();
      throw new StoreFailure("failed", `file locks do nothing in ${store}`);
    }
    this.#slot = slot;
    return slot;
  }

  #use(rows: SqliteRows, slot: CacheSlot): CacheCopy {
    const onDamage = (cause: StoreFailure): StoreFailure => {
      void copy.discard();
      return this.#options.onDamage(copy, cause);
    };
    const locks = this.#options.mayLoseLocks ? slot.checkOf(rows.path) : undefined;
    const copy = new CacheCopy(rows, onDamage, locks);
    this.#copy = copy;
    return copy;
  }
}

/** A cache that nobody has opened for this long is deleted. */
const unusedMsMax = 30 * 24 * 60 * 60 * 1000;

/** One slot of a store's cache, held under a lock that ends with the process. */
class CacheSlot {
  readonly directory: string;
  readonly #lock: ProcessLock;

  private constructor(directory: string, lock: ProcessLock) {
    this.directory = directory;
    this.#lock = lock;
  }

  /** The first free one of a store's first `count` slots. @throws StoreFailure */
  static async take(store: string, count: number): Promise<CacheSlot> {
    try {
      await makePrivate(store);
      for (let number = 0; number < count; number += 1) {
        const slot = await CacheSlot.tryTake(slotOf(store, number));
        if (slot !== undefined) return slot;
      }
    } catch (error) {
      throw storeFailureOf(error, store);
    }
    throw new StoreFailure("unavailable", `${store} is in use by other processes`);
  }

  /** Undefined if another process holds it. */
  static async tryTake(directory: string): Promise<CacheSlot | undefined> {
    await makeDirectory(directory, 0o700);
    let lock: ProcessLock | undefined;
    try {
      lock = OwnerLock.tryTake(directory);
    } catch (error) {
      if (storeFailureOf(error, directory).kind !== "corrupt") throw error;
      await rm(lockFileOf(directory), { force: true });
      lock = OwnerLock.tryTake(directory);
    }
    if (lock === undefined) return undefined;
    utimesSync(directory, new Date(), new Date());
    return new CacheSlot(directory, lock);
  }

  /** False once the lock or its file is gone, which lets another process take the slot. */
  get isHeld(): boolean {
    return existsSync(lockFileOf(this.directory)) && !this.#lock.isLost();
  }

  /** Checks the locks of the slot and of an open database in it; undefined if that cannot be. */
  checkOf(database: string): LockCheck | undefined {
    const check = checkOf([databaseLock(database), sharedMemoryLock(database)]);
    return check && { ...check, isHeld: () => check.isHeld() && !this.#lock.isLost() };
  }

  /** Deletes all copies. Never fails: what remains is deleted by the next holder. */
  async empty(): Promise<void> {
    for (const copy of copiesIn(this.directory)) await removeCopy(copy);
  }

  /** @throws file system errors */
  async newCopy(): Promise<string> {
    const copy = path.join(this.directory, `copy-${randomUUID()}`);
    await makeDirectory(copy, 0o700);
    return copy;
  }

  release(): void {
    this.#lock.release();
  }
}

/** Empties those of the slots that nobody holds. Never fails. */
export async function emptySlots(directories: readonly string[]): Promise<void> {
  for (const directory of directories) {
    const slot = await CacheSlot.tryTake(directory).catch(() => undefined);
    await slot?.empty();
    slot?.release();
  }
}

/** Frees the space of stores that this machine no longer uses. Never fails. */
async function emptyUnusedSlots(root: string): Promise<void> {
  const isUnused = (slot: string): boolean => {
    if (copiesIn(slot).length === 0) return false;
    const found = statSync(slot, { throwIfNoEntry: false });
    return found !== undefined && Date.now() - found.mtimeMs > unusedMsMax;
  };
  await emptySlots(storesIn(root).flatMap(slotsIn).filter(isUnused));
}

/**
 * Whoever can write a cache can change the store through the next checkpoint, so only its user may.
 */
async function makePrivate(store: string): Promise<void> {
  await makeDirectory(store, 0o700);
  const found = lstatSync(store);
  if (!found.isDirectory() || found.uid !== (process.getuid?.() ?? found.uid)) {
    throw new StoreFailure("read_only", `${store} is not a directory of this user`);
  }
  if ((found.mode & 0o077) !== 0) chmodSync(store, 0o700);
  const unsafe = whyUnreliableForSqlite(store, await fileSystemOf(store));
  if (unsafe !== undefined) throw new StoreFailure("failed", unsafe);
}

function lockFileOf(directory: string): string {
  return path.join(directory, "owner.db");
}
