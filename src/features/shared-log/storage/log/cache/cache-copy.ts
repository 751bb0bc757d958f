/**
 * One copy of a log's records in SQLite, from the checkpoint it was loaded from until it is
 * discarded. Frames collect in an overlay and are written in segments, each in one transaction with
 * its log position. A crash therefore leaves the state after some earlier frame, and the log has
 * the rest.
 */

import { existsSync } from "node:fs";
import path from "node:path";
import type { LockCheck } from "../../../../../platform/files/own-locks.ts";
import { retryWhileBusy, storeFailureOf } from "../../../../../platform/files/sqlite-failure.ts";
import type { LogCache } from "../../../../../ports/shared-log.ts";
import { StoreFailure, type VersionTag } from "../../../../../ports/store.ts";
import { type JournalEntry, tagAfter } from "../../../../../storage/common/entry-frame.ts";
import { sequenceOf } from "../../../../../storage/common/record-store.ts";
import {
  Checkpointer,
  CheckpointQueue,
  hasCheckpointerProgram,
  isTransient,
} from "../../../../../storage/disk/journal/checkpointer.ts";
import { OverlaidRows, Overlay } from "../../../../../storage/disk/journal/overlay.ts";
import { SqliteRows } from "../../../../../storage/disk/sqlite-rows.ts";
import { locksLost } from "../../../../../storage/disk/watched-database.ts";
import type { LogPosition } from "../log-frame.ts";
import type { CheckpointBody, RecordsSnapshot, Replica } from "../replica.ts";
import {
  type CacheJob,
  type CacheState,
  checksummedRows,
  markCleanlyClosed,
  performJob,
  segmentJob,
  stateOf,
  type WrittenCheckpoint,
} from "./cache-file.ts";
import { cacheFullError, removeCopy, sizeOfCopy } from "./cache-layout.ts";

/** A segment is sealed when it has this size, or this long after its first frame. */
const segmentBytes = 2 * 1024 * 1024;
const segmentMsMax = 2_000;

/** What an entry costs in memory beyond its name and bytes. */
const entryWeight = 128;

/** Below this database size, a log checkpoint is so quick that the segment worker writes it too. */
const ownThreadBytesMin = 1024 * 1024;

interface CacheSegment {
  readonly path: string;
  readonly entries: readonly JournalEntry[];
  readonly from: CacheState;
  readonly to: CacheState;
}

/**
 * A frame passes through three stages, and reads see it in all of them:
 *
 * 1. Applied: its entries are in `#overlay` and `#open`, and `position` has moved to it.
 * 2. Sealed: `#seal` has moved the entries into a segment in `#queue`, and `#state` to `position`.
 * 3. Written: the segment is in SQLite, and its entries leave `#overlay`.
 *
 * So the position of the database is never ahead of `#state.mark`, nor that ahead of `position`.
 * Segments are written in order, and each begins at the state in which the one before it ended.
 *
 * The copy itself is in one of three states, and never returns to an earlier one:
 *
 * - Open: it takes frames and serves reads.
 * - Closed (`#closed`): it ignores frames, and reads fail as "outdated". The remaining segments are
 *   written, and the files stay for the next process, unless their locks were lost.
 * - Discarded (`#isDiscarded`): it is closed too, but skips the remaining segments and deletes its
 *   files. Damage leads here through `onDamage`, and so does the load of a newer checkpoint. A copy
 *   that is closed while `#isConverting` is discarded as well, because it may hold plaintext.
 */
export class CacheCopy implements Omit<Replica, "replace"> {
  readonly cache: LogCache;
  position: LogPosition;
  readonly #rows: SqliteRows;
  readonly #overlay: Overlay;
  readonly #records: OverlaidRows;
  readonly #queue: CheckpointQueue<CacheSegment>;
  readonly #segmentWorker: Checkpointer<CacheJob>;
  /** A second thread, because segments must be written while a log checkpoint is made. */
  readonly #checkpointWorker: Checkpointer<CacheJob>;
  readonly #onDamage: (cause: StoreFailure) => StoreFailure;
  readonly #hasThreads = hasCheckpointerProgram();
  /** The segment that is being filled: the last write of each name. */
  #open = new Map<string, JournalEntry>();
  #openBytes = 0;
  /** The database's state once the last sealed segment is written. */
  #state: CacheState;
  #timer: NodeJS.Timeout | undefined;
  #isWorkerStarted = false;
  /**
   * True while `lockd encrypt` replaces plaintext: between the first and second encryption
   * metadata.
   */
  #isConverting = false;
  #isDiscarded = false;
  #locks: LockCheck | undefined;
  #closed: Promise<void> | undefined;

  /**
   * @param onDamage is called when the copy is damaged, and returns what to throw
   * @param locks without them another process may use the copy, which then counts as damaged
   */
  constructor(
    rows: SqliteRows,
    onDamage: (cause: StoreFailure) => StoreFailure,
    locks?: LockCheck,
  ) {
    this.#locks = locks;
    this.cache = { directory: path.dirname(rows.path), saved: () => this.#save() };
    this.#rows = rows;
    this.#onDamage = onDamage;
    this.#state = stateOf(rows);
    this.position = this.#state.mark;
    this.#overlay = new Overlay(this.position.seq);
    this.#records = new OverlaidRows(checksummedRows(rows), this.#overlay, "the shared log");
    this.#segmentWorker = new Checkpointer(rows.path, import.meta.url);
    this.#checkpointWorker = new Checkpointer(rows.path, import.meta.url);
    this.#queue = new CheckpointQueue({
      checkpoint: (segment) => this.#writeSegment(segment),
      onCheckpointed: ({ entries, to }) => {
        const names = entries.map(({ name }) => name);
        this.#overlay.drop(names, to.mark.seq);
      },
      stop: () => this.#segmentWorker.stop(),
    });
  }

  get: Replica["get"] = (name) => this.#read(() => this.#records.get(name));
  getMany: Replica["getMany"] = (names) => this.#read(() => this.#records.getMany(names));
  list: Replica["list"] = (prefix, page) => this.#read(() => this.#records.list(prefix, page));
  scan: Replica["scan"] = (prefix, page) => this.#read(() => this.#records.scan(prefix, page));

  tagOf(name: string): VersionTag | undefined {
    const fresh = this.#overlay.get(name);
    return fresh === undefined ? this.#read(() => this.#rows.tagOf(name)) : tagAfter(fresh);
  }

  changesSince(cursor: string | undefined, limit: number): ReturnType<Replica["changesSince"]> {
    // Checked here, because an unknown cursor is "corrupt" too but must not discard the copy.
    sequenceOf(cursor, this.position.seq, "the shared log");
    return this.#read(() => this.#records.changesSince(cursor, limit));
  }

  hasMoreKeysThan(count: number): boolean {
    return this.position.seq > count && this.#read(() => this.#rows.tracksMoreThan(count));
  }

  applyFrame(entries: readonly JournalEntry[], position: LogPosition): void {
    if (this.#closed !== undefined) return;
    const before = this.position;
    this.position = position;
    for (const entry of entries) {
      this.#overlay.add(entry);
      this.#open.set(entry.name, entry);
      this.#openBytes += entryWeight + entry.name.length + (entry.bytes?.length ?? 0);
    }
    const isRekeyed = before.keyNote !== position.keyNote;
    if (isRekeyed) this.#isConverting = before.keyNote === undefined && before.seq > 0;
    if (isRekeyed || this.#openBytes >= segmentBytes) this.#seal();
    else this.#timer ??= setTimeout(() => this.#sealWhenIdle(), segmentMsMax).unref();
  }

  waitForCapacity(): Promise<void> | undefined {
    return this.#queue.hasCapacity
      ? undefined
      : this.#translatingErrors(this.#queue.waitForCapacity());
  }

  async snapshot(): Promise<RecordsSnapshot> {
    await this.#save();
    // `stateOf` fails for a file that has taken the place of this one.
    const opening = retryWhileBusy(() => SqliteRows.openSnapshot(this.#rows.path, stateOf));
    const rows = await this.#translatingErrors(opening);
    const checked = checksummedRows(rows);
    const read = <T>(use: () => T): T => this.#translatingSync(use);
    return {
      get: (name) => read(() => checked.get(name)),
      scan: (prefix, { after, limit }) => read(() => checked.scan(prefix, after, limit)),
      close: () => rows.close(),
    };
  }

  async checkpoint(signal?: AbortSignal): Promise<CheckpointBody> {
    const { openUnnamed, fileBody } = await import("../../../../../platform/files/body-spool.ts");
    await this.#save();
    const file = await this.#translatingErrors(openUnnamed(this.cache.directory));
    const isAborted = new Uint8Array(new SharedArrayBuffer(1));
    const abort = (): void => void Atomics.store(isAborted, 0, 1);
    signal?.addEventListener("abort", abort);
    try {
      signal?.throwIfAborted();
      this.#refuseWhenClosed();
      const job: CacheJob = { kind: "checkpoint", descriptor: file.fd, isAborted };
      const isSmall = sizeOfCopy(this.cache.directory) < ownThreadBytesMin;
      const thread = isSmall ? this.#segmentWorker : this.#checkpointWorker;
      const writing = this.#hasThreads ? thread.perform(job) : this.#performHere(job);
      const written = await this.#translatingErrors(writing);
      // What was read without the locks must not get into the log.
      this.#read(() => {});
      signal?.throwIfAborted();
      const { number, size } = written as WrittenCheckpoint;
      const body = fileBody(file, size, () => new Error("the checkpoint's file became shorter"));
      return { number, body: { size, open: () => body }, close: () => file.close() };
    } catch (error) {
      await file.close();
      throw error;
    } finally {
      signal?.removeEventListener("abort", abort);
    }
  }

  /** Closes the copy and deletes it. Never fails. */
  discard(): Promise<void> {
    this.#isDiscarded = true;
    return this.close();
  }

  /** Never fails: what cannot be saved is read from the log again. */
  close(): Promise<void> {
    this.#isDiscarded ||= this.#isConverting;
    this.#closed ??= Promise.resolve().then(() => this.#close());
    return this.#closed;
  }

  async #close(): Promise<void> {
    this.#seal();
    await Promise.all([this.#queue.close(), this.#checkpointWorker.stop()]);
    const isLost = this.#locks?.isHeld() === false;
    this.#locks?.close();
    this.#locks = undefined;
    // Deleted first, because closing would checkpoint into a file that another process may use.
    if (isLost) await removeCopy(this.cache.directory);
    this.#rows.close();
    if (this.#isDiscarded || isLost) await removeCopy(this.cache.directory);
    else markCleanlyClosed(this.cache.directory);
  }

  #seal(): void {
    if (this.#state.mark === this.position) return;
    clearTimeout(this.#timer);
    this.#timer = undefined;
    const from = this.#state;
    const entries = [...this.#open.values()];
    this.#state = { moves: from.moves + 1, mark: this.position };
    this.#open = new Map();
    this.#openBytes = 0;
    this.#queue.add({ path: this.#rows.path, entries, from, to: this.#state });
  }

  /** Small segments behind a slow one would only fill the queue. */
  #sealWhenIdle(): void {
    if (this.#queue.isEmpty) this.#seal();
    else this.#timer?.refresh();
  }

  async #save(): Promise<void> {
    this.#refuseWhenClosed();
    if (!existsSync(this.#rows.path)) throw this.#onDamage(this.#replacedError());
    if (this.#state.mark !== this.position) {
      await this.waitForCapacity();
      this.#refuseWhenClosed();
      this.#seal();
    }
    await this.#translatingErrors(this.#queue.drain());
    // The segments of a copy that was discarded meanwhile were skipped.
    this.#refuseWhenClosed();
  }

  async #writeSegment({ entries, from, to }: CacheSegment): Promise<void> {
    if (this.#isDiscarded) return;
    const job = segmentJob(entries, { from, to });
    // Starting a thread takes longer than a short command's only segment.
    this.#isWorkerStarted ||= this.#hasThreads && this.#closed === undefined;
    try {
      this.#refuseLostLocks();
      if (!this.#isWorkerStarted) await this.#performHere(job);
      else await this.#segmentWorker.perform(job, [job.frame.buffer as ArrayBuffer]);
      // If the file was deleted, the worker may have written to a new file of the same name.
      const isSame = existsSync(this.#rows.path) && stateOf(this.#rows).moves === to.moves;
      if (!isSame) throw this.#replacedError();
      this.#refuseLostLocks();
    } catch (error) {
      const failure = storeFailureOf(error, this.#rows.path);
      throw isTransient(failure) ? failure : this.#onDamage(failure);
    }
  }

  async #performHere(job: CacheJob): Promise<unknown> {
    return performJob(this.#rows, job);
  }

  #read<T>(use: () => T): T {
    this.#refuseWhenClosed();
    return this.#translatingSync(use);
  }

  #translatingSync<T>(use: () => T): T {
    try {
      const result = use();
      this.#refuseLostLocks();
      return result;
    } catch (error) {
      throw this.#translate(error);
    }
  }

  #translatingErrors<T>(work: Promise<T>): Promise<T> {
    return work.catch((error: unknown) => Promise.reject(this.#translate(error)));
  }

  #translate(error: unknown): StoreFailure {
    const failure = storeFailureOf(error, this.#rows.path);
    if (failure.kind === "outdated" || failure.kind === "unavailable") return failure;
    return failure.kind === "full" ? cacheFullError(failure) : this.#onDamage(failure);
  }

  #refuseLostLocks(): void {
    if (this.#locks?.isHeld() !== false) return;
    throw new StoreFailure("corrupt", locksLost(this.#rows.path).message);
  }

  #replacedError(): StoreFailure {
    return new StoreFailure("corrupt", `${this.#rows.path} was deleted or replaced`);
  }

  #refuseWhenClosed(): void {
    if (this.#closed === undefined) return;
    throw new StoreFailure("outdated", `the local cache ${this.cache.directory} was closed`);
  }
}
