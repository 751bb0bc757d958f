/** The writes that SQLite does not have yet, and reads that combine them with SQLite's rows. */

import { byBytes, isAfterInBytes } from "../../../platform/bytes/buffers.ts";
import { BusyMap } from "../../../platform/bytes/busy-map.ts";
import {
  type ChangePage,
  changesPrefix,
  listLimitMax,
  type NamedObject,
  type NamePage,
  type ObjectPage,
  type PageOptions,
  type StoredObject,
  type VersionTag,
} from "../../../ports/store.ts";
import { type JournalEntry, tagOf } from "../../common/entry-frame.ts";
import { changePage, scanPage, sequenceOf } from "../../common/record-store.ts";
import { OrderedNames } from "../../memory/memory-records.ts";
import type { SqliteRows } from "../sqlite-rows.ts";

/** Rows whose tags are remembered after a read; most are written within a moment, or never. */
const readTagsMax = 1024;

/** Sorting a name costs about as much as this many visits, so occasional pages sort nothing. */
const pagesBeforeSorting = 128;

/** The share of the unsorted names that each further page sorts. */
const sortedShare = 1 / 32;

/**
 * The writes that only the journal has: the newest one of each name, until its segment is
 * checkpointed. The limit on pending segments bounds its size.
 */
export class Overlay {
  readonly #entries = new Map<string, JournalEntry>();
  /** The entries under `changesPrefix`. */
  readonly #tracked = new Map<string, JournalEntry>();
  readonly #readTags = new BusyMap<string, VersionTag | null>();
  /** The names of all entries, each in one of the two; kept from a listing until the next drop. */
  #names: { readonly sorted: OrderedNames; readonly unsorted: string[] } | undefined;
  #pagesSinceDrop = 0;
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

  /** Remembers what a read has found in SQLite, which saves the next write a second lookup. */
  noteRead(name: string, row: StoredObject | undefined): void {
    if (this.#readTags.size >= readTagsMax) this.#readTags.clear();
    this.#readTags.set(name, row?.tag ?? null);
  }

  /** The tag of a row that was read and not written since; null if it is absent. */
  readTag(name: string): VersionTag | null | undefined {
    return this.#readTags.get(name);
  }

  /** Entries come in the order of their sequences. */
  add(entry: JournalEntry): void {
    this.#lastSeq = entry.seq;
    this.#readTags.delete(entry.name);
    if (this.#names && !this.#entries.has(entry.name)) this.#names.unsorted.push(entry.name);
    this.#entries.set(entry.name, entry);
    if (entry.name.startsWith(changesPrefix)) this.#tracked.set(entry.name, entry);
  }

  /** Drops what SQLite has now: the writes of these names up to a sequence number. */
  drop(names: Iterable<string>, lastSeq: number): void {
    this.#names = undefined;
    this.#pagesSinceDrop = 0;
    for (const name of names) {
      if ((this.#entries.get(name)?.seq ?? Number.POSITIVE_INFINITY) > lastSeq) continue;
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
   * sorted would slow every write, and sorting all at once would block the event loop. So each
   * page of a long listing sorts some and visits the others, until none is left to visit.
   */
  page(prefix: string, { after, limit }: PageOptions): NamePage {
    this.#names ??= { sorted: new OrderedNames(), unsorted: [...this.#entries.keys()] };
    const { sorted, unsorted } = this.#names;
    this.#pagesSinceDrop += 1;
    if (this.#pagesSinceDrop > pagesBeforeSorting) {
      const count = Math.ceil(unsorted.length * sortedShare);
      for (const name of unsorted.splice(-count)) sorted.add(name);
    }
    const ofSorted = sorted.page(prefix, { after, limit });
    let names = [...ofSorted.names];
    let { more } = ofSorted;
    const shrink = (): void => {
      names.sort(byBytes);
      more ||= names.length > limit;
      names = names.slice(0, limit);
    };
    const isAfterStart = isAfterInBytes(after ?? "");
    let isAfterPage: ((name: string) => boolean) | undefined;
    for (const name of unsorted) {
      if (!isAfterStart(name) || !name.startsWith(prefix) || isAfterPage?.(name)) continue;
      names.push(name);
      if (names.length < 2 * limit) continue;
      shrink();
      isAfterPage = isAfterInBytes(names.at(-1) ?? "");
    }
    shrink();
    return { names, more };
  }
}

/** A page of named items in byte order. */
interface PageOf<T extends { readonly name: string }> {
  readonly objects: readonly T[];
  readonly more: boolean;
}

export type ReadRows = Pick<
  SqliteRows,
  "get" | "getMany" | "list" | "scan" | "changes" | "lastSeq"
>;

/**
 * SQLite's rows with the overlay's newer writes on top. Each call is synchronous, and therefore
 * sees one consistent state.
 */
export class OverlaidRows {
  readonly #rows: ReadRows;
  readonly #overlay: Overlay;
  readonly #label: string;

  constructor(rows: ReadRows, overlay: Overlay, label: string) {
    this.#rows = rows;
    this.#overlay = overlay;
    this.#label = label;
  }

  get(name: string): StoredObject | undefined {
    const overlaid = this.#overlay.get(name);
    if (overlaid !== undefined) return objectOf(overlaid);
    const row = this.#rows.get(name);
    this.#overlay.noteRead(name, row);
    return row;
  }

  getMany(names: readonly string[]): readonly (StoredObject | undefined)[] {
    const inRows = names.filter((name) => this.#overlay.get(name) === undefined);
    const fromRows = this.#rows.getMany(inRows);
    for (const [at, name] of inRows.entries()) this.#overlay.noteRead(name, fromRows[at]);
    if (fromRows.length === names.length) return fromRows;
    const rest = fromRows.values();
    return names.map((name) => {
      const overlaid = this.#overlay.get(name);
      return overlaid === undefined ? rest.next().value : objectOf(overlaid);
    });
  }

  list(prefix: string, options: PageOptions): NamePage {
    const { objects, more } = this.#page(prefix, options, {
      rows: (after, limit) => {
        const { names, more } = this.#rows.list(prefix, after, limit);
        return { objects: names.map((name) => ({ name })), more };
      },
      overlaid: (name) => ({ name }),
    });
    return { names: objects.map(({ name }) => name), more };
  }

  scan(prefix: string, options: PageOptions): ObjectPage {
    const { objects, more } = this.#page<NamedObject>(prefix, options, {
      rows: (after, limit) => this.#rows.scan(prefix, after, limit),
      overlaid: (name, object) => ({ name, ...object }),
    });
    return scanPage(objects, options.limit, more);
  }

  /** Merges rows and overlay into one page. An entry leaves the overlay only once it is a row. */
  #page<T extends { readonly name: string }>(
    prefix: string,
    options: PageOptions,
    sources: {
      readonly rows: (after: string | undefined, limit: number) => PageOf<T>;
      readonly overlaid: (name: string, object: StoredObject) => T;
    },
  ): PageOf<T> {
    const limit = Math.min(options.limit, listLimitMax);
    // A round may walk the whole overlay, so a long run of deleted names is crossed in long steps.
    for (let { after } = options, step = limit; ; step = Math.min(8 * step, listLimitMax)) {
      const rows = sources.rows(after, step);
      const { names, more } = this.#overlay.page(prefix, { after, limit: step });
      if (names.length === 0 && step === limit) return rows;
      const stored = rows.objects.filter(({ name }) => this.#overlay.get(name) === undefined);
      const overlaid = names.flatMap((name) => {
        const entry = this.#overlay.get(name);
        const object = entry && objectOf(entry);
        return object === undefined ? [] : [sources.overlaid(name, object)];
      });
      // The merge is complete only up to the last name of a source that has more pages.
      const ends = [
        rows.more ? rows.objects.at(-1)?.name : undefined,
        more ? names.at(-1) : undefined,
      ];
      const [end] = ends.filter((name) => name !== undefined).sort(byBytes);
      const objects = [...stored, ...overlaid]
        .filter(({ name }) => end === undefined || byBytes(name, end) <= 0)
        .sort((a, b) => byBytes(a.name, b.name));
      if (objects.length > limit) return { objects: objects.slice(0, limit), more: true };
      // If the page held only deleted names, go on to the next one.
      if (objects.length > 0 || end === undefined) return { objects, more: end !== undefined };
      after = end;
    }
  }

  /** SQLite's changes first, then those only in the journal: that is the order of writing. */
  changesSince(cursor: string | undefined, limit: number): ChangePage {
    const { lastSeq } = this.#overlay;
    const since = sequenceOf(cursor, lastSeq, this.#label);
    // Read first: whatever the checkpointer commits later stays in the overlay during this call.
    const rowsSeq = this.#rows.lastSeq();
    const fromRows = this.#rows.changes(since, limit);
    const objects = fromRows.objects.filter(({ name, tag }) => {
      // Skip rows that the overlay has a newer version of; that version follows later.
      const newest = this.#overlay.get(name)?.seq ?? Number(tag);
      return newest === Number(tag) && newest <= rowsSeq;
    });
    const end = fromRows.objects.at(-1);
    if (fromRows.more && end !== undefined && Number(end.tag) <= rowsSeq) {
      return { objects, more: true, cursor: end.tag };
    }
    for (const entry of this.#overlay.changesAfter(Math.max(since, rowsSeq))) {
      const { name, bytes = new Uint8Array(0), seq } = entry;
      objects.push({ name, bytes, tag: tagOf(seq) });
      if (objects.length > limit) break;
    }
    return changePage(scanPage(objects, limit), lastSeq);
  }
}

/** Undefined when the name was deleted. */
function objectOf({ bytes, seq }: JournalEntry): StoredObject | undefined {
  return bytes === undefined ? undefined : { bytes, tag: tagOf(seq) };
}
