import { byBytes } from "../../platform/bytes/buffers.ts";
import {
  type ChangePage,
  changesPrefix,
  type NamedObject,
  type NamePage,
  type ObjectPage,
  type PageOptions,
  type StoredObject,
} from "../../ports/store.ts";
import { type JournalEntry, tagOf } from "../common/entry-frame.ts";
import { changePage, type Records, scanPage, sequenceOf } from "../common/record-store.ts";

/** Records in memory, in the order of their names and of their changes. */
export class MemoryRecords implements Records {
  readonly objects: Map<string, StoredObject>;
  /** Names of `objects` in byte order. */
  readonly names: OrderedNames;
  /** The last sequence of each name under `changesPrefix`, oldest first. */
  readonly changes = new Map<string, number>();
  sequence = 0;
  /** Names the store in errors. */
  readonly #label: string;

  /** Starts empty or as a copy of `other`; the bytes are immutable and therefore shared. */
  constructor(label: string, other?: MemoryRecords) {
    this.#label = label;
    this.objects = new Map(other?.objects);
    this.names = new OrderedNames(other?.names);
  }

  write({ name, bytes, seq }: JournalEntry): void {
    this.sequence = seq;
    if (bytes === undefined) {
      if (this.objects.delete(name)) this.names.delete(name);
      this.changes.delete(name);
      return;
    }
    if (!this.objects.has(name)) this.names.add(name);
    this.objects.set(name, { bytes, tag: tagOf(seq) });
    if (!name.startsWith(changesPrefix)) return;
    this.changes.delete(name);
    this.changes.set(name, seq);
  }

  get(name: string): StoredObject | undefined {
    return this.objects.get(name);
  }

  getMany(names: readonly string[]): readonly (StoredObject | undefined)[] {
    return names.map((name) => this.objects.get(name));
  }

  list(prefix: string, options: PageOptions): NamePage {
    return this.names.page(prefix, options);
  }

  scan(prefix: string, options: PageOptions): ObjectPage {
    const { names, more } = this.names.page(prefix, options);
    const objects = names.flatMap((name) => {
      const object = this.objects.get(name);
      return object === undefined ? [] : [{ name, ...object }];
    });
    return scanPage(objects, options.limit, more);
  }

  changesSince(cursor: string | undefined, limit: number): ChangePage {
    const since = sequenceOf(cursor, this.sequence, this.#label);
    const found: NamedObject[] = [];
    for (const [name, changed] of this.changes) {
      const object = changed > since ? this.objects.get(name) : undefined;
      if (object !== undefined) found.push({ name, ...object });
      if (found.length > limit) break;
    }
    return changePage(scanPage(found, limit), this.sequence);
  }
}

/** Max names in a run; a longer one is split in two. */
const runLengthMax = 512;

/**
 * A set of names in byte order, as runs of sorted names: adding, deleting and finding cost a binary
 * search and a short move, however many names there are.
 */
export class OrderedNames {
  /** No run is empty, except the only run of an empty set. */
  readonly #runs: string[][];

  constructor(other?: OrderedNames) {
    this.#runs = other === undefined ? [[]] : other.#runs.map((run) => [...run]);
  }

  /** Adds a name that is not in the set. */
  add(name: string): void {
    const at = this.#runOf(name);
    const run = this.#runs[at] ?? [];
    run.splice(firstNotBefore(run, name), 0, name);
    if (run.length <= runLengthMax) return;
    this.#runs.splice(at + 1, 0, run.splice(runLengthMax / 2));
  }

  /** Deletes a name that is in the set. */
  delete(name: string): void {
    const at = this.#runOf(name);
    const run = this.#runs[at] ?? [];
    run.splice(firstNotBefore(run, name), 1);
    if (run.length === 0 && this.#runs.length > 1) this.#runs.splice(at, 1);
  }

  /** The names that start with `prefix`, strictly after `after`. */
  page(prefix: string, { after, limit }: PageOptions): NamePage {
    const from = after === undefined || byBytes(after, prefix) < 0 ? prefix : after;
    const names: string[] = [];
    let runAt = this.#runOf(from);
    let at = firstNotBefore(this.#runs[runAt] ?? [], from);
    for (; runAt < this.#runs.length; runAt += 1, at = 0) {
      const run = this.#runs[runAt] ?? [];
      for (; at < run.length; at += 1) {
        const name = run[at] ?? "";
        if (name === after) continue;
        if (!name.startsWith(prefix)) return { names, more: false };
        if (names.length === limit) return { names, more: true };
        names.push(name);
      }
    }
    return { names, more: false };
  }

  /** The run that holds or should hold a name: the last one that does not start after it. */
  #runOf(name: string): number {
    let low = 0;
    let high = this.#runs.length - 1;
    while (low < high) {
      const middle = (low + high + 1) >> 1;
      if (byBytes(this.#runs[middle]?.[0] ?? "", name) <= 0) low = middle;
      else high = middle - 1;
    }
    return low;
  }
}

function firstNotBefore(run: readonly string[], name: string): number {
  let low = 0;
  let high = run.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (byBytes(run[middle] ?? "", name) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}
