/**
 * The disk store in shared access mode: several processes use one SQLite file, and preconditions
 * are checked in SQL. Write batches that arrive in one iteration of the event loop, or while the
 * database is busy, become one commit.
 */

import { type FSWatcher, watch } from "node:fs";
import path from "node:path";
import {
  type ApplyResult,
  type Snapshot,
  type StoreCapabilities,
  StoreFailure,
  type WriteBatch,
} from "../../engine/ports/store.ts";
import type { ContentFiles } from "./content-files.ts";
import { DiskStore, takeSnapshot } from "./disk-store.ts";
import { JournalReader, overlayAfter } from "./journal/journal-reader.ts";
import { OverlaidRows } from "./journal/overlay.ts";
import { readClaim, refuseWhenOwned } from "./ownership.ts";
import { busyMsMax, retryWhileBusy } from "./sqlite-failure.ts";
import { CommitOutcomeUnknown, SqliteRows } from "./sqlite-rows.ts";

/** How long to wait for a claim to clear: the lock's holder may be recovering for a dead owner. */
const ownedMsMax = 500;

/** Milliseconds between two reports of changes. */
const watchPauseMs = 50;

interface QueuedBatch {
  readonly batch: WriteBatch;
  resolve(result: ApplyResult): void;
  reject(error: unknown): void;
}

interface SharedStoreDependencies {
  readonly directory: string;
  readonly rows: SharedRows;
  readonly content: ContentFiles;
  /** As it was when the store was opened. */
  readonly encryptionMetadata: string | undefined;
  /**
   * Called when the store has an owner's claim; true if that owner was dead and the claim is
   * cleared.
   */
  readonly takeOver: () => Promise<boolean>;
}

export class SharedStore extends DiskStore {
  readonly capabilities: StoreCapabilities = { exclusive: false, watch: true };
  readonly #dependencies: SharedStoreDependencies;
  readonly #journal: JournalReader;
  #encryptionMetadata: string | undefined;
  #queue: QueuedBatch[] = [];
  #flushing: Promise<void> | undefined;
  #failed: StoreFailure | undefined;

  constructor(dependencies: SharedStoreDependencies) {
    super(dependencies);
    this.#dependencies = dependencies;
    this.#encryptionMetadata = dependencies.encryptionMetadata;
    this.#journal = new JournalReader(dependencies.directory);
  }

  apply(batch: WriteBatch): Promise<ApplyResult> {
    return new Promise((resolve, reject) => {
      this.refuseWhenClosed();
      if (this.#failed !== undefined) throw this.#failed;
      this.#queue.push({ batch, resolve, reject });
      this.#flushing ??= this.#flushSoon();
    });
  }

  /** @throws StoreFailure "owned": only the owner knows what its journal holds */
  async snapshot(): Promise<Snapshot> {
    this.refuseWhenClosed();
    const { rows, content } = this.#dependencies;
    return takeSnapshot({
      file: rows.path,
      content,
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
    let pending: NodeJS.Timeout | undefined;
    let watcher: FSWatcher | undefined;
    try {
      watcher = watch(this.#dependencies.directory, { persistent: false }, (_event, file) => {
        if (file === null || path.basename(file) !== "lockd.db-wal") return;
        pending ??= setTimeout(() => {
          pending = undefined;
          changed();
        }, watchPauseMs).unref();
      });
      // Notifications are only hints, so a broken watcher is harmless: waiters also poll.
      watcher.on("error", () => watcher?.close());
    } catch {
      // No inotify here (limits, network file system): equally harmless.
    }
    return {
      close: () => {
        clearTimeout(pending);
        watcher?.close();
      },
    };
  }

  protected async finish(): Promise<void> {
    await this.#flushing;
    this.#dependencies.rows.close();
  }

  /** If the store has an owner, its newest writes are read from its journal. */
  protected async read<T>(use: (records: OverlaidRows) => T): Promise<T> {
    const { rows } = this.#dependencies;
    return this.#retrying(async () => {
      const isOwned = rows.read(readClaim) !== undefined && !(await this.#tryTakeOver());
      const journal = isOwned ? this.#journal.read() : [];
      return rows.read((view) =>
        view.inReadTransaction(() => {
          view.refuseRekeyed(this.#encryptionMetadata);
          const overlay = overlayAfter(view.lastSeq(), journal);
          return use(new OverlaidRows(view, overlay, this.label));
        }),
      );
    });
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

  /**
   * Waits for the rest of this iteration of the event loop, so that its batches share the commit.
   */
  async #flushSoon(): Promise<void> {
    await new Promise((resolve) => setImmediate(resolve));
    while (this.#queue.length > 0) {
      const group = this.#queue;
      this.#queue = [];
      await this.#commitGroup(group);
    }
    this.#flushing = undefined;
  }

  async #commitGroup(group: readonly QueuedBatch[]): Promise<void> {
    try {
      const results = await this.#retrying(() => {
        const rows = this.#dependencies.rows.open();
        const batches = group.map(({ batch }) => batch);
        return rows.applyBatches(batches, () => this.#refuseRekeyedOrOwned(rows));
      });
      for (const [at, { resolve, reject }] of group.entries()) {
        const result = results[at];
        if (result === undefined) reject(new StoreFailure("failed", `${this.label}: no result`));
        else resolve(result);
      }
    } catch (error) {
      if (!(error instanceof CommitOutcomeUnknown)) {
        for (const { reject } of group) reject(error);
        return;
      }
      // The device failed and can no longer be trusted.
      this.#failed = error.cause;
      for (const { resolve } of group) resolve({ kind: "unknown", cause: error });
    }
  }

  /** Retries while the database is busy, or is claimed by an owner that turns out to be dead. */
  #retrying<T>(run: () => T): Promise<T> {
    const checked = (): T => {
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
export class SharedRows {
  readonly path: string;
  #rows: SqliteRows | undefined;

  /** `rows` is undefined if the disk was too full to open the database normally. */
  constructor(path: string, rows: SqliteRows | undefined) {
    this.path = path;
    this.#rows = rows;
  }

  /** For writing. @throws StoreFailure "full" while there is no space */
  open(): SqliteRows {
    this.#rows ??= SqliteRows.open({ path: this.path });
    return this.#rows;
  }

  /** @throws StoreFailure */
  read<T>(use: (rows: SqliteRows) => T): T {
    if (this.#rows !== undefined) return use(this.#rows);
    const locksExclusively = SqliteRows.open({ path: this.path, locksExclusively: true });
    try {
      return use(locksExclusively);
    } finally {
      locksExclusively.close();
    }
  }

  refuseIfReplaced(): void {
    this.#rows?.refuseIfReplaced();
  }

  close(): void {
    this.#rows?.close();
  }
}
