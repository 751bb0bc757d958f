/**
 * The exclusive gear: the process that owns the directory acknowledges a write once it is synced to
 * the journal. A worker moves it into SQLite later, coalesced; until then it is read from the
 * overlay. All plans that arrive during one write share the next frame: one write, one sync.
 */
import type {
  ApplyResult,
  Snapshot,
  StoreCapabilities,
  WriteBatch,
} from "../../../engine/ports/store.ts";
import type { LastingStore } from "../../lasting-store.ts";
import type { ContentFiles } from "../content-files.ts";
import { DiskStore, takeSnapshot } from "../disk-store.ts";
import { whenFree } from "../sqlite-failure.ts";
import { type JournalParts, JournalWriter } from "./journal-writer.ts";
import { JournaledRows } from "./overlay.ts";

interface ExclusiveStoreParts extends JournalParts {
  readonly content: ContentFiles;
  /**
   * Called last on close, to give up ownership. If `clean` is false, the journal still holds writes
   * that SQLite lacks, and the next opener has to recover it.
   */
  readonly onClosed: (clean: boolean) => void;
}

export async function openExclusiveStore(parts: ExclusiveStoreParts): Promise<LastingStore> {
  const writer = await JournalWriter.open(parts);
  return new ExclusiveStore(parts, writer);
}

class ExclusiveStore extends DiskStore {
  readonly capabilities: StoreCapabilities = { exclusive: true, watch: false };
  readonly #parts: ExclusiveStoreParts;
  readonly #writer: JournalWriter;
  readonly #stored: JournaledRows;

  constructor(parts: ExclusiveStoreParts, writer: JournalWriter) {
    super(parts);
    this.#parts = parts;
    this.#writer = writer;
    this.#stored = new JournaledRows(parts.rows, writer.overlay, this.label);
  }

  apply(plan: WriteBatch): Promise<ApplyResult> {
    return new Promise((resolve, reject) => {
      this.refuseWhenClosed();
      this.#writer.apply(plan, { resolve, reject });
    });
  }

  /** SQLite always holds a prefix of the journal in whole frames, so any moment is consistent. */
  async snapshot(): Promise<Snapshot> {
    this.refuseWhenClosed();
    const { rows, content } = this.#parts;
    return takeSnapshot({ file: rows.path, content, before: () => this.#writer.moved() });
  }

  get keyNote(): string | undefined {
    return this.#parts.rows.keyNote();
  }

  /** Waits for the mover, so that the database never holds a record whose key it does not name. */
  async replaceKeyNote(note: string): Promise<void> {
    this.refuseWhenClosed();
    await this.#writer.moved();
    await whenFree(() => this.#parts.rows.setKeyNote(note, () => {}));
  }

  protected read<T>(look: (stored: JournaledRows) => T): T {
    return look(this.#stored);
  }

  protected async finish(): Promise<void> {
    let clean = false;
    try {
      clean = await this.#writer.close();
    } finally {
      this.#parts.onClosed(clean);
    }
  }
}
