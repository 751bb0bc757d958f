import {
  type ChangePage,
  changesPrefix,
  listLimitMax,
  type NamePage,
  type ObjectPage,
  type PageOptions,
  type StoredObject,
  type VersionTag,
} from "../../engine/ports/store.ts";
import type { JournalEntry } from "../frames/entry-frame.ts";
import { MemoryRecords } from "../memory/memory-records.ts";
import { encodeCheckpoint, recordsOf } from "./checkpoint.ts";
import { beforeFirstFrame, type LogMark } from "./log-frame.ts";
import type { MadeCheckpoint, Replica, StillRecords } from "./replica.ts";

/** A replica that ends with its process. */
export class MemoryReplica implements Replica {
  mark = beforeFirstFrame;
  #records = new MemoryRecords();

  get(name: string): StoredObject | undefined {
    return this.#records.objects.get(name);
  }

  getMany(names: readonly string[]): readonly (StoredObject | undefined)[] {
    return names.map((name) => this.get(name));
  }

  tagOf(name: string): VersionTag | undefined {
    return this.get(name)?.tag;
  }

  list(prefix: string, options: PageOptions): NamePage {
    return this.#records.list(prefix, options);
  }

  scan(prefix: string, options: PageOptions): ObjectPage {
    return this.#records.scan(prefix, options);
  }

  changesSince(cursor: string | undefined, limit: number): ChangePage {
    return this.#records.changesSince(cursor, limit, "the shared log");
  }

  hasMoreKeysThan(count: number): boolean {
    return this.#records.changes.size > count;
  }

  take(entries: readonly JournalEntry[], mark: LogMark): void {
    // Copied, or one small record would keep its whole frame in memory.
    for (const { name, bytes, seq } of entries) {
      this.#records.write({ name, seq, bytes: bytes && Buffer.from(bytes) });
    }
    this.mark = mark;
  }

  room(): undefined {}

  async replace(...[{ mark }, blocks]: Parameters<Replica["replace"]>): Promise<void> {
    const records = new MemoryRecords();
    const tracked: JournalEntry[] = [];
    for await (const block of blocks) {
      for (const entry of block) {
        if (entry.name.startsWith(changesPrefix)) tracked.push(entry);
        else records.write(entry);
      }
    }
    // Changes are reported in the order of writing.
    for (const entry of tracked.sort((one, other) => one.seq - other.seq)) records.write(entry);
    records.sequence = mark.seq;
    this.#records = records;
    this.mark = mark;
  }

  async still(): Promise<StillRecords> {
    const records = new MemoryRecords(this.#records);
    return {
      get: (name) => records.objects.get(name),
      scan: (prefix, options) => records.scan(prefix, options),
      close: () => {},
    };
  }

  async checkpoint(): Promise<MadeCheckpoint> {
    const records = recordsOf((after) => this.scan("", { after, limit: listLimitMax }));
    const body = Buffer.concat([...encodeCheckpoint(this.mark, records)]);
    return { number: this.mark.number, body, close: async () => {} };
  }

  async close(): Promise<void> {}
}
