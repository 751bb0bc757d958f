/**
 * The disk store in multi-process access mode: several processes use one SQLite file, and
 * preconditions are checked in SQL. Write batches that arrive in one iteration of the event loop,
 * or while the database is busy, become one commit. Likewise reads share one transaction, which
 * begins after the last of them was requested, so that none of them is stale.
 */

import { busyMsMax, retryWhileBusy } from "../../platform/files/sqlite-failure.ts";
import { nextTurn } from "../../platform/real-timers.ts";
import type { WrittenNames } from "../../ports/recent-writes.ts";
import {
  type ApplyResult,
  type Snapshot,
  type StoreCapabilities,
  StoreFailure,
  type WriteBatch,
} from "../../ports/store.ts";
import { bytesOfBatch, type JournalEntry } from "../common/entry-frame.ts";
import { CachedRows } from "./cached-rows.ts";
import { CommitWatcher } from "./commit-watcher.ts";
import type { ContentFiles } from "./content-files.ts";
import { DiskStore, takeSnapshot } from "./disk-store.ts";
import { JournalReader, overlayAfter } from "./journal/journal-reader.ts";
import { OverlaidRows } from "./journal/overlay.ts";
import { readClaim, refuseWhenOwned } from "./ownership.ts";
import { CommitOutcomeUnknown } from "./rows-connection.ts";
import { blockingLimits, type ShrinkProgress } from "./shrink.ts";
import { SpaceKeeper } from "./space-keeper.ts";
import { SqliteRows } from "./sqlite-rows.ts";

/** How long to wait for a claim to clear: the lock's holder may be recovering for a dead owner. */
const ownedMsMax = 500;

interface Queued<Request, Result> {
  readonly request: Request;
  resolve(result: Result): void;
  reject(error: unknown): void;
}

/** `lastSeq` counts the entries of an owner's journal too. */
type Read = (records: OverlaidRows, rows: SqliteRows, lastSeq: number) => unknown;

/** Collects requests for an iteration of the event loop, and serves one group at a time. */
class Groups<Request, Result> {
  /** Pending while there are requests. */
  serving: Promise<void> | undefined;
  readonly #serve: (group: readonly Queued<Request, Result>[]) => Promise<void>;
  #queue: Queued<Request, Result>[] = [];

  constructor(serve: (group: readonly Queued<Request, Result>[]) => Promise<void>) {
    this.#serve = serve;
  }

  add(request: Request): Promise<Result> {
    return new Promise((resolve, reject) => {
      this.#queue.push({ request, resolve, reject });
      this.serving ??= this.#serveAll();
    });
  }

  async #serveAll(): Promise<void> {
    while (this.#queue.length > 0) {
      await new Promise<void>((resolve) => nextTurn(resolve));
      const group = this.#queue;
      this.#queue = [];
      await this.#serve(group).catch((error: unknown) => {
        for (const { reject } of group) reject(error);
      });
    }
    this.serving = undefined;
  }
}

interface MultiProcessStoreDependencies {
  readonly directory: string;
  readonly rows: MultiProcessRows;
  readonly content: ContentFiles;
  /** As it was when the store was opened. */
  readonly encryptionMetadata: string | undefined;
  /**
   * Called when the store has an owner's claim; true if that owner was dead and the claim is
   * cleared.
   */
  readonly takeOver: () => Promise<boolean>;
}

export class MultiProcessStore extends DiskStore {
  readonly capabilities: StoreCapabilities = {
    exclusive: false,
    watch: true,
    cheapConflicts: true,
  };
  protected readonly keeper: SpaceKeeper;
  readonly #dependencies: MultiProcessStoreDependencies;
  readonly #journal: JournalReader;
  #encryptionMetadata: string | undefined;
  readonly #reads = new Groups<Read, unknown>((group) =>
    this.#retrying(() => this.#readGroup(group)),
  );
  readonly #writes = new Groups<WriteBatch, ApplyResult>((group) => this.#commitGroup(group));
  #pendingBytes = 0;
  #cache: CachedRows | undefined;
  #failed: StoreFailure | undefined;
  /** What the watcher last saw. It saves a `stat` for each group of reads. */
  #wasReplaced = false;

  constructor(dependencies: MultiProcessStoreDependencies) {
    super(dependencies);
    this.#dependencies = dependencies;
    this.#encryptionMetadata = dependencies.encryptionMetadata;
    this.#journal = new JournalReader(dependencies.directory);
    this.keeper = new SpaceKeeper({
      directory: dependencies.directory,
      pendingBytes: () => this.#pendingBytes,
      pages: () => dependencies.rows.read((rows) => rows.pages()),
      shrink: () => this.#shrink(),
    });
  }

  async apply(batch: WriteBatch): Promise<ApplyResult> {
    this.refuseWhenClosed();
    if (this.#failed !== undefined) throw this.#failed;
    this.keeper.admit(batch);
    const bytes = bytesOfBatch(batch);
    this.#pendingBytes += bytes;
    try {
      return await this.#writes.add(batch);
    } finally {
      this.#pendingBytes -= bytes;
    }
  }

  /** An owner shrinks its files itself. */
  #shrink(): ShrinkProgress {
    const { rows } = this.#dependencies;
    if (this.#failed !== undefined || rows.read(readClaim) !== undefined) return "done";
    return rows.open().shrink(blockingLimits);
  }

  async writtenSince(prefix: string, cursor: number | undefined): Promise<WrittenNames> {
    this.refuseWhenClosed();
    if (cursor === undefined) this.#requestNotes();
    const read: Read = (_records, rows, lastSeq): WrittenNames => ({
      names: cursor === undefined ? undefined : rows.notedWrites(prefix, cursor, lastSeq),
      cursor: lastSeq,
    });
    return (await this.#reads.add(read)) as WrittenNames;
  }

  /** One attempt: a reader must not wait for writers, and without notes it only scans again. */
  #requestNotes(): void {
    if (this.#failed !== undefined) return;
    try {
      this.#dependencies.rows.refuseIfReplaced();
      const rows = this.#dependencies.rows.open();
      rows.requestNotes(() => this.#refuseRekeyedOrOwned(rows));
    } catch (error) {
      if (!(error instanceof StoreFailure || error instanceof CommitOutcomeUnknown)) throw error;
      if (error instanceof CommitOutcomeUnknown) this.#failed = error.cause;
    }
  }

  /** @throws StoreFailure "owned": only the owner knows what its journal holds */
  async snapshot(): Promise<Snapshot> {
    this.refuseWhenClosed();
    const { rows, content } = this.#dependencies;
    return takeSnapshot({
      file: rows.path,
      content,
      keeper: this.keeper,
      drain: () => this.#retrying(() => rows.read(refuseWhenOwned)),
      check: (view) => this.#refuseRekeyedOrOwned(view),
    });
  }

  override putStream(
    name: string,
    source: AsyncIterable<Uint8Array>,
    signal?: AbortSignal,
  ): Promise<{ readonly size: number }> {
    return super.putStream(name, this.#checkingKeys(source), signal);
  }

  /**
   * Checks the storage keys when the source is first read, which is after its temporary file was
   * made. So either the check fails, or a process that changes the keys afterwards finds that file.
   */
  async *#checkingKeys(source: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    await this.#retrying(() =>
      this.#dependencies.rows.read((rows) => rows.refuseRekeyed(this.#encryptionMetadata)),
    );
    yield* source;
  }

  get encryptionMetadata(): string | undefined {
    return this.#encryptionMetadata;
  }

  async replaceMetadata(metadata: string): Promise<void> {
    this.refuseWhenClosed();
    await this.#retrying(() => {
      const rows = this.#dependencies.rows.open();
      rows.setEncryptionMetadata(metadata, () => this.#refuseRekeyedOrOwned(rows));
      this.#encryptionMetadata = metadata;
    });
  }

  /** For use inside a transaction. @throws StoreFailure "rekeyed", "owned" */
  #refuseRekeyedOrOwned(rows: SqliteRows): void {
    rows.refuseRekeyed(this.#encryptionMetadata);
    refuseWhenOwned(rows);
  }

  watch(changed: () => void): { close(): void } {
    const { rows } = this.#dependencies;
    const version = (): number | undefined => {
      try {
        rows.refuseIfReplaced();
      } catch {
        this.#wasReplaced = true;
        // No database has this version, so those who wait read again, and get the error.
        return -1;
      }
      this.#wasReplaced = false;
      return rows.version();
    };
    return new CommitWatcher(rows.path, version, changed);
  }

  protected async finish(): Promise<void> {
    await Promise.all([this.#reads.serving, this.#writes.serving, this.keeper.stop()]);
    await this.keeper.finish(
      () => this.#shrink(),
      () => this.#dependencies.rows.close(),
    );
  }

  protected read<T>(use: (records: OverlaidRows) => T): Promise<T> {
    return this.#reads.add(use) as Promise<T>;
  }

  /** If the store has an owner, its newest writes are read from its journal. */
  async #readGroup(group: readonly Queued<Read, unknown>[]): Promise<void> {
    const { rows } = this.#dependencies;
    if (this.#wasReplaced) rows.refuseIfReplaced();
    let responses = rows.read((view) =>
      readClaim(view) === undefined ? this.#performReads(group, view, []) : undefined,
    );
    if (responses === undefined) {
      const journal = (await this.#tryTakeOver()) ? [] : this.#journal.read();
      responses = rows.read((view) => this.#performReads(group, view, journal));
    }
    for (const respond of responses) respond();
  }

  /** Returns what settles each request: only the end of the transaction shows that it was valid. */
  #performReads(
    group: readonly Queued<Read, unknown>[],
    view: SqliteRows,
    journal: readonly JournalEntry[],
  ): (() => void)[] {
    const cached = this.#cacheOf(view);
    cached.validate();
    view.refuseRekeyed(this.#encryptionMetadata);
    const overlay = overlayAfter(view.lastSeq(), journal);
    const records = new OverlaidRows(cached, overlay, this.label);
    return group.map(({ request, resolve, reject }) => {
      try {
        const result = request(records, view, overlay.lastSeq);
        return () => resolve(result);
      } catch (error) {
        return () => reject(error);
      }
    });
  }

  /** A cache is valid for one connection only. */
  #cacheOf(rows: SqliteRows): CachedRows {
    if (this.#cache?.rows !== rows) this.#cache = new CachedRows(rows);
    return this.#cache;
  }

  /** Like `takeOver`, but false on a full disk: the journal is then read in place. */
  async #tryTakeOver(): Promise<boolean> {
    try {
      this.#dependencies.rows.read((rows) => rows.refuseRekeyed(this.#encryptionMetadata));
      return await this.#dependencies.takeOver();
    } catch (error) {
      if (error instanceof StoreFailure && error.kind === "full") return false;
      throw error;
    }
  }

  async #commitGroup(group: readonly Queued<WriteBatch, ApplyResult>[]): Promise<void> {
    try {
      const results = await this.#retrying(() => {
        const rows = this.#dependencies.rows.open();
        const batches = group.map(({ request }) => request);
        return this.#cacheOf(rows).applyBatches(batches, () => this.#refuseRekeyedOrOwned(rows));
      });
      for (const [at, { resolve, reject }] of group.entries()) {
        const result = results[at];
        if (result === undefined) reject(new StoreFailure("failed", `${this.label}: no result`));
        else resolve(result);
      }
    } catch (error) {
      if (!(error instanceof CommitOutcomeUnknown)) throw error;
      // A device that has failed can no longer be trusted.
      if (error.cause.kind === "failed") this.#failed = error.cause;
      for (const { resolve } of group) resolve({ kind: "unknown", cause: error });
    }
  }

  /** Retries while the database is busy, or is claimed by an owner that turns out to be dead. */
  #retrying<T>(run: () => T | Promise<T>): Promise<T> {
    const checked = (): T | Promise<T> => {
      this.#dependencies.rows.refuseIfReplaced();
      return run();
    };
    return retryWhileBusy(checked, async ({ kind }, elapsedMs) => {
      if (kind !== "owned") return false;
      return (await this.#dependencies.takeOver()) ? elapsedMs < busyMsMax : elapsedMs < ownedMsMax;
    });
  }
}

/**
 * The database connection of a process that does not own its store. If a full disk has no space for
 * SQLite's shared memory, each read opens the database exclusively instead.
 */
export class MultiProcessRows {
  readonly path: string;
  #rows: SqliteRows | undefined;

  /** `rows` is undefined if the disk was too full to open the database normally. */
  constructor(path: string, rows: SqliteRows | undefined) {
    this.path = path;
    this.#rows = rows;
  }

  /** For writing. @throws StoreFailure "full" while there is no space */
  open(): SqliteRows {
    this.#rows ??= SqliteRows.open({ path: this.path, isMultiProcess: true });
    return this.#rows;
  }

  /** One read transaction; `use` must have no effect. @throws StoreFailure */
  read<T>(use: (rows: SqliteRows) => T): T {
    const lasting = this.#rows;
    try {
      if (lasting !== undefined) return lasting.inReadTransaction(() => use(lasting));
    } catch (error) {
      // The copy that has cost the connection its locks may also have filled the disk.
      if (!(error instanceof StoreFailure) || error.kind !== "full") throw error;
    }
    const brief = SqliteRows.open({
      path: this.path,
      locksExclusively: true,
      isMultiProcess: true,
    });
    try {
      return brief.inReadTransaction(() => use(brief));
    } finally {
      brief.close();
    }
  }

  /**
   * Changes with every commit; undefined without a lasting connection. Own commits count, because
   * they may replay a dead owner's journal, or use up the messages that a queue has in memory.
   * @throws StoreFailure
   */
  version(): number | undefined {
    return this.#rows && this.#rows.dataVersion() + this.#rows.commits;
  }

  refuseIfReplaced(): void {
    this.#rows?.refuseIfReplaced();
  }

  close(): void {
    this.#rows?.close();
  }
}
