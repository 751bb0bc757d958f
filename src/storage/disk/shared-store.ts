/**
 * The shared gear: several processes on one SQLite file, compare-and-swap in SQL. Plans that arrive
 * in one turn of the event loop, or while the database is busy, become one commit.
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
import { JournalReader, lackingAfter } from "./journal/journal-reader.ts";
import { JournaledRows } from "./journal/overlay.ts";
import { readClaim, refuseWhenOwned } from "./ownership.ts";
import { busyMsMax, whenFree } from "./sqlite-failure.ts";
import { CommitOutcomeUnknown, SqliteRows } from "./sqlite-rows.ts";

/** How long to wait for a claim to clear: the lock's holder may be recovering for a dead owner. */
const ownedMsMax = 500;

/** Milliseconds between two reports of changes. */
const watchPauseMs = 50;

interface QueuedPlan {
  readonly plan: WriteBatch;
  resolve(result: ApplyResult): void;
  reject(error: unknown): void;
}

interface SharedStoreParts {
  readonly directory: string;
  readonly rows: SharedRows;
  readonly content: ContentFiles;
  /** As it was when the store was opened. */
  readonly keyNote: string | undefined;
  /** Called when an owner's claim is in the way; true if the owner was dead and it is cleared. */
  readonly takeOver: () => Promise<boolean>;
}

export class SharedStore extends DiskStore {
  readonly capabilities: StoreCapabilities = { exclusive: false, watch: true };
  readonly #parts: SharedStoreParts;
  readonly #journal: JournalReader;
  #keyNote: string | undefined;
  #queue: QueuedPlan[] = [];
  #flushing: Promise<void> | undefined;
  #failed: StoreFailure | undefined;

  constructor(parts: SharedStoreParts) {
    super(parts);
    this.#parts = parts;
    this.#keyNote = parts.keyNote;
    this.#journal = new JournalReader(parts.directory);
  }

  apply(plan: WriteBatch): Promise<ApplyResult> {
    return new Promise((resolve, reject) => {
      this.refuseWhenClosed();
      if (this.#failed !== undefined) throw this.#failed;
      this.#queue.push({ plan, resolve, reject });
      this.#flushing ??= this.#flushSoon();
    });
  }

  /** @throws StoreFailure "owned": only the owner knows what its journal holds */
  async snapshot(): Promise<Snapshot> {
    this.refuseWhenClosed();
    const { rows, content } = this.#parts;
    return takeSnapshot({
      file: rows.path,
      content,
      before: () => this.#whenFree(() => rows.read(refuseWhenOwned)),
      check: (still) => this.#refuseUnlessOurs(still),
    });
  }

  override putStream(
    name: string,
    source: AsyncIterable<Uint8Array>,
    signal?: AbortSignal,
  ): Promise<{ readonly size: number }> {
    return super.putStream(name, this.#underOurKeys(source), signal);
  }

  /**
   * The source is first read when its temporary file exists. So either the check fails, or whoever
   * changes the keys afterwards finds that file.
   */
  async *#underOurKeys(source: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    await this.#whenFree(() =>
      this.#parts.rows.read((rows) => rows.refuseOtherKeyNote(this.#keyNote)),
    );
    yield* source;
  }

  get keyNote(): string | undefined {
    return this.#keyNote;
  }

  async replaceKeyNote(note: string): Promise<void> {
    this.refuseWhenClosed();
    await this.#whenFree(() => {
      const rows = this.#parts.rows.open();
      rows.setKeyNote(note, () => this.#refuseUnlessOurs(rows));
      this.#keyNote = note;
    });
  }

  /** For use inside a transaction. @throws StoreFailure "rekeyed", "owned" */
  #refuseUnlessOurs(rows: SqliteRows): void {
    rows.refuseOtherKeyNote(this.#keyNote);
    refuseWhenOwned(rows);
  }

  watch(changed: () => void): { close(): void } {
    let pending: NodeJS.Timeout | undefined;
    let watcher: FSWatcher | undefined;
    try {
      watcher = watch(this.#parts.directory, { persistent: false }, (_event, file) => {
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
    this.#parts.rows.close();
  }

  /** If the store has an owner, its newest writes are read from its journal. */
  protected async read<T>(look: (stored: JournaledRows) => T): Promise<T> {
    const { rows } = this.#parts;
    return this.#whenFree(async () => {
      const isOwned = rows.read(readClaim) !== undefined && !(await this.#takenOver());
      const journal = isOwned ? this.#journal.read() : [];
      return rows.read((some) =>
        some.inOneView(() => {
          some.refuseOtherKeyNote(this.#keyNote);
          const lacking = lackingAfter(some.lastSeq(), journal);
          return look(new JournaledRows(some, lacking, this.label));
        }),
      );
    });
  }

  /** Like `takeOver`, but false on a full disk: the journal is then read in place. */
  async #takenOver(): Promise<boolean> {
    try {
      this.#parts.rows.read((rows) => rows.refuseOtherKeyNote(this.#keyNote));
      return await this.#parts.takeOver();
    } catch (error) {
      if (error instanceof StoreFailure && error.kind === "full") return false;
      throw error;
    }
  }

  /** Lets the rest of this turn queue its plans too. */
  async #flushSoon(): Promise<void> {
    await new Promise((resolve) => setImmediate(resolve));
    while (this.#queue.length > 0) {
      const batch = this.#queue;
      this.#queue = [];
      await this.#commitBatch(batch);
    }
    this.#flushing = undefined;
  }

  async #commitBatch(batch: readonly QueuedPlan[]): Promise<void> {
    try {
      const results = await this.#whenFree(() => {
        const rows = this.#parts.rows.open();
        const plans = batch.map(({ plan }) => plan);
        return rows.applyPlans(plans, () => this.#refuseUnlessOurs(rows));
      });
      for (const [at, { resolve, reject }] of batch.entries()) {
        const result = results[at];
        if (result === undefined) reject(new StoreFailure("failed", `${this.label}: no result`));
        else resolve(result);
      }
    } catch (error) {
      if (!(error instanceof CommitOutcomeUnknown)) {
        for (const { reject } of batch) reject(error);
        return;
      }
      // The device failed and can no longer be trusted.
      this.#failed = error.failure;
      for (const { resolve } of batch) resolve({ kind: "unknown", cause: error });
    }
  }

  /** Retries while the database is busy, or is claimed by an owner that turns out to be dead. */
  #whenFree<T>(run: () => T): Promise<T> {
    const checked = (): T => {
      this.#parts.rows.refuseIfReplaced();
      return run();
    };
    return whenFree(checked, async ({ kind }, elapsedMs) => {
      if (kind !== "owned") return false;
      return (await this.#parts.takeOver()) ? elapsedMs < busyMsMax : elapsedMs < ownedMsMax;
    });
  }
}

/**
 * The database connection of a process that does not own its store. If a full disk has no room for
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

  /** For writing. @throws StoreFailure "full" while there is no room */
  open(): SqliteRows {
    this.#rows ??= SqliteRows.open({ path: this.path });
    return this.#rows;
  }

  /** @throws StoreFailure */
  read<T>(look: (rows: SqliteRows) => T): T {
    if (this.#rows !== undefined) return look(this.#rows);
    const alone = SqliteRows.open({ path: this.path, alone: true });
    try {
      return look(alone);
    } finally {
      alone.close();
    }
  }

  refuseIfReplaced(): void {
    this.#rows?.refuseIfReplaced();
  }

  close(): void {
    this.#rows?.close();
  }
}
