/**
 * The disk store in exclusive access mode. The owner acknowledges a write once it is synced to the
 * journal. The checkpointer later writes the last version of each record into SQLite; until then
 * reads find it in the overlay. All write batches that arrive during one sync share the next frame.
 */

import { retryWhileBusy } from "../../../platform/files/sqlite-failure.ts";
import type { PersistentStore } from "../../../ports/persistent-store.ts";
import {
  type ApplyResult,
  lockOutName,
  type Snapshot,
  type StoreCapabilities,
  type StoreFailure,
  type WriteBatch,
} from "../../../ports/store.ts";
import type { ContentFiles } from "../content-files.ts";
import { DiskStore, takeSnapshot } from "../disk-store.ts";
import { blockingLimits } from "../shrink.ts";
import { SpaceKeeper } from "../space-keeper.ts";
import { type JournalDependencies, JournalWriter } from "./journal-writer.ts";
import { OverlaidRows } from "./overlay.ts";

interface ExclusiveStoreDependencies extends JournalDependencies {
  readonly content: ContentFiles;
  /**
   * Called last on close, to give up ownership. If `clean` is false, the journal still holds writes
   * that SQLite lacks, and the next opener has to recover it.
   */
  readonly onClosed: (clean: boolean) => void;
}

export async function openExclusiveStore(
  dependencies: ExclusiveStoreDependencies,
): Promise<PersistentStore> {
  const writer = await JournalWriter.open(dependencies);
  return new ExclusiveStore(dependencies, writer);
}

class ExclusiveStore extends DiskStore {
  readonly capabilities: StoreCapabilities = { exclusive: true, watch: false };
  protected readonly keeper: SpaceKeeper;
  readonly #dependencies: ExclusiveStoreDependencies;
  readonly #writer: JournalWriter;
  readonly #records: OverlaidRows;

  constructor(dependencies: ExclusiveStoreDependencies, writer: JournalWriter) {
    super(dependencies);
    this.#dependencies = dependencies;
    this.#writer = writer;
    this.#records = new OverlaidRows(dependencies.rows, writer.overlay, this.label);
    this.keeper = new SpaceKeeper({
      directory: dependencies.directory,
      pendingBytes: () => writer.pendingBytes,
      pages: () => dependencies.rows.pages(),
      shrink: (drains) => writer.shrink(drains),
    });
    // Makes the reserve's file, and shrinks what an earlier owner has left.
    this.keeper.admit([]);
  }

  apply(batch: WriteBatch): Promise<ApplyResult> {
    const applying = new Promise<ApplyResult>((resolve, reject) => {
      this.refuseWhenClosed();
      this.keeper.admit(batch);
      this.#writer.apply(batch, { resolve, reject });
    });
    if (!batch.some(({ name }) => name === lockOutName)) return applying;
    // The database's format changes only when the batch has reached it.
    return applying.then((result) => this.#writer.drain().then(() => result));
  }

  fatalFailure(): StoreFailure | undefined {
    return this.#writer.failed;
  }

  /** SQLite always holds a prefix of the journal in whole frames, so any moment is consistent. */
  async snapshot(): Promise<Snapshot> {
    this.refuseWhenClosed();
    const { rows, content } = this.#dependencies;
    const drain = (): Promise<void> => this.#writer.drain();
    return takeSnapshot({ file: rows.path, content, keeper: this.keeper, drain });
  }

  get encryptionMetadata(): string | undefined {
    return this.#dependencies.rows.encryptionMetadata();
  }

  /**
   * Waits for a checkpoint first, so that the database never holds a record whose key its metadata
   * lacks.
   */
  async replaceMetadata(metadata: string): Promise<void> {
    this.refuseWhenClosed();
    await this.#writer.drain();
    await retryWhileBusy(() => this.#dependencies.rows.setEncryptionMetadata(metadata, () => {}));
  }

  protected read<T>(use: (records: OverlaidRows) => T): T {
    return use(this.#records);
  }

  protected async finish(): Promise<void> {
    let clean = false;
    try {
      await this.keeper.stop();
      clean = await this.#writer.close();
    } finally {
      const { rows, onClosed } = this.#dependencies;
      await this.keeper.finish(
        () => (clean ? rows.shrink(blockingLimits) : "done"),
        () => onClosed(clean),
      );
    }
  }
}
