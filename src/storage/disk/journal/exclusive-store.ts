/**
 * The disk store in exclusive access mode. The owner acknowledges a write once it is synced to the
 * journal. The checkpointer later writes the last version of each record into SQLite; until then
 * reads find it in the overlay. All write batches that arrive during one sync share the next frame.
 */
import type {
  ApplyResult,
  Snapshot,
  StoreCapabilities,
  StoreFailure,
  WriteBatch,
} from "../../../engine/ports/store.ts";
import type { PersistentStore } from "../../persistent-store.ts";
import type { ContentFiles } from "../content-files.ts";
import { DiskStore, takeSnapshot } from "../disk-store.ts";
import { retryWhileBusy } from "../sqlite-failure.ts";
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
  readonly #dependencies: ExclusiveStoreDependencies;
  readonly #writer: JournalWriter;
  readonly #records: OverlaidRows;

  constructor(dependencies: ExclusiveStoreDependencies, writer: JournalWriter) {
    super(dependencies);
    this.#dependencies = dependencies;
    this.#writer = writer;
    this.#records = new OverlaidRows(dependencies.rows, writer.overlay, this.label);
  }

  apply(batch: WriteBatch): Promise<ApplyResult> {
    return new Promise((resolve, reject) => {
      this.refuseWhenClosed();
      this.#writer.apply(batch, { resolve, reject });
    });
  }

  fatalFailure(): StoreFailure | undefined {
    return this.#writer.failed;
  }

  /** SQLite always holds a prefix of the journal in whole frames, so any moment is consistent. */
  async snapshot(): Promise<Snapshot> {
    this.refuseWhenClosed();
    const { rows, content } = this.#dependencies;
    return takeSnapshot({ file: rows.path, content, drain: () => this.#writer.drain() });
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
      clean = await this.#writer.close();
    } finally {
      this.#dependencies.onClosed(clean);
    }
  }
}
