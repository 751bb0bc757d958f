import { changesPrefix, type NamePage, type PageOptions } from "../../../engine/ports/store.ts";
import { BusySet } from "../../../platform/bytes/busy-map.ts";
import { byBytes } from "../../../platform/bytes/byte-order.ts";
import type { JournalEntry } from "../../frames/entry-frame.ts";

/** Names that are remembered as absent; most are written within a moment, or never. */
const absentNamesMax = 1024;

/**
 * The writes that only the journal has: the newest one of each name, until its segment is moved
 * into SQLite. The limit on unmoved segments bounds its size.
 */
export class Overlay {
  readonly #entries = new Map<string, JournalEntry>();
  /** The entries under `changesPrefix`. */
  readonly #tracked = new Map<string, JournalEntry>();
  readonly #absent = new BusySet<string>();
  #lastSeq: number;

  /** @param lastSeq the last sequence that SQLite has */
  constructor(lastSeq: number) {
    this.#lastSeq = lastSeq;
  }

  /** Sequence of the newest durable write of any name. */
  get lastSeq(): number {
    return this.#lastSeq;
  }

  get(name: string): JournalEntry | undefined {
    return this.#entries.get(name);
  }

  /** Neither SQLite nor the journal has it. Spares the write that creates it a second lookup. */
  noteAbsent(name: string): void {
    if (this.#absent.size >= absentNamesMax) this.#absent.clear();
    this.#absent.add(name);
  }

  isKnownAbsent(name: string): boolean {
    return this.#absent.has(name);
  }

  /** Entries come in the order of their sequences. */
  add(entry: JournalEntry): void {
    this.#lastSeq = entry.seq;
    this.#absent.delete(entry.name);
    this.#entries.set(entry.name, entry);
    if (entry.name.startsWith(changesPrefix)) this.#tracked.set(entry.name, entry);
  }

  /** Forgets what SQLite has now: the writes of these names up to a sequence. */
  drop(names: Iterable<string>, lastSeq: number): void {
    for (const name of names) {
      if ((this.#entries.get(name)?.seq ?? 0) > lastSeq) continue;
      this.#entries.delete(name);
      this.#tracked.delete(name);
    }
  }

  /** Oldest first. Sorted here, since keeping them in order would slow every write. */
  changesAfter(seq: number): readonly JournalEntry[] {
    const changes: JournalEntry[] = [];
    for (const entry of this.#tracked.values()) if (entry.seq > seq) changes.push(entry);
    return changes.sort((one, other) => one.seq - other.seq);
  }

  /**
   * A page of names in byte order, including deleted ones, which hide rows. Keeping the entries
   * sorted would slow every write, so this visits all names but sorts only about a page.
   */
  page(prefix: string, { after, limit }: PageOptions): NamePage {
    let names: string[] = [];
    let more = false;
    const shrink = (): void => {
      names.sort(byBytes);
      more ||= names.length > limit;
      names = names.slice(0, limit);
    };
    let last: string | undefined;
    for (const name of this.#entries.keys()) {
      if (!name.startsWith(prefix) || (after !== undefined && byBytes(name, after) <= 0)) continue;
      if (last !== undefined && byBytes(name, last) > 0) continue;
      names.push(name);
      if (names.length < 2 * limit) continue;
      shrink();
      last = names.at(-1);
    }
    shrink();
    return { names, more };
  }
}
