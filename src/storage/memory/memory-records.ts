import {
  type ChangePage,
  changesPrefix,
  type NamedObject,
  type NamePage,
  type ObjectPage,
  type PageOptions,
  type StoredObject,
} from "../../engine/ports/store.ts";
import { type JournalEntry, tagOf } from "../frames/entry-frame.ts";
import { changePage, scanPage, sequenceOf } from "../pages.ts";
import { OrderedNames } from "./ordered-names.ts";

/** Records in memory, in the order of their names and of their changes. */
export class MemoryRecords {
  readonly objects: Map<string, StoredObject>;
  /** Names of `objects` in byte order. */
  readonly names: OrderedNames;
  /** The last sequence of each name under `changesPrefix`, oldest first. */
  readonly changes = new Map<string, number>();
  sequence = 0;

  /** Starts empty or as a copy of `other`; the bytes are immutable and therefore shared. */
  constructor(other?: MemoryRecords) {
    this.objects = new Map(other?.objects);
    this.names = new OrderedNames(other?.names);
  }

  write({ name, bytes, seq }: JournalEntry): void {
    this.sequence = seq;
    if (bytes === undefined) {
      if (this.objects.delete(name)) this.names.delete(name);
      return;
    }
    if (!this.objects.has(name)) this.names.add(name);
    this.objects.set(name, { bytes, tag: tagOf(seq) });
    if (!name.startsWith(changesPrefix)) return;
    this.changes.delete(name);
    this.changes.set(name, seq);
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

  changesSince(cursor: string | undefined, limit: number, label: string): ChangePage {
    const since = sequenceOf(cursor, this.sequence, label);
    const found: NamedObject[] = [];
    for (const [name, changed] of this.changes) {
      const object = changed > since ? this.objects.get(name) : undefined;
      if (object !== undefined) found.push({ name, ...object });
      if (found.length > limit) break;
    }
    return changePage(scanPage(found, limit), this.sequence);
  }
}
