/** What all stores share for reading records: a base class, and the limits and cursors of pages. */
import {
  type ChangePage,
  type NamedObject,
  type NamePage,
  type ObjectPage,
  type PageOptions,
  type StoredObject,
  StoreFailure,
  scanBytesMax,
} from "../../engine/ports/store.ts";

/** Records that this machine holds, and that are read without waiting. */
export interface Records {
  get(name: string): StoredObject | undefined;
  getMany(names: readonly string[]): readonly (StoredObject | undefined)[];
  list(prefix: string, options: PageOptions): NamePage;
  scan(prefix: string, options: PageOptions): ObjectPage;
  changesSince(cursor: string | undefined, limit: number): ChangePage;
}

/** Implements the store port's reads on top of `read`, and closes only once. */
export abstract class RecordStore {
  readonly label: string;
  #closed: Promise<void> | undefined;

  constructor(label: string) {
    this.label = label;
  }

  /** Runs `use` on a consistent view of all acknowledged writes. */
  protected abstract read<T>(use: (records: Records) => T): T | Promise<T>;

  /** Called once, by the first `close`. */
  protected abstract finish(): Promise<void>;

  async get(name: string, signal?: AbortSignal): Promise<StoredObject | undefined> {
    this.refuseWhenClosed(signal);
    return this.read((records) => records.get(name));
  }

  async getMany(
    names: readonly string[],
    signal?: AbortSignal,
  ): Promise<readonly (StoredObject | undefined)[]> {
    this.refuseWhenClosed(signal);
    return this.read((records) => records.getMany(names));
  }

  async list(prefix: string, options: PageOptions): Promise<NamePage> {
    this.refuseWhenClosed();
    return this.read((records) => records.list(prefix, options));
  }

  async scan(prefix: string, options: PageOptions): Promise<ObjectPage> {
    this.refuseWhenClosed();
    return this.read((records) => records.scan(prefix, options));
  }

  async changesSince(cursor: string | undefined, limit: number): Promise<ChangePage> {
    this.refuseWhenClosed();
    return this.read((records) => records.changesSince(cursor, limit));
  }

  close(): Promise<void> {
    this.#closed ??= this.finish();
    return this.#closed;
  }

  protected refuseWhenClosed(signal?: AbortSignal): void {
    signal?.throwIfAborted();
    if (this.#closed !== undefined) throw new StoreFailure("closed", `${this.label} was closed`);
  }
}

/**
 * The sequence that a change cursor stands for; 0 is the beginning. A sequence that the store has
 * not reached was issued by another store, or by this one before it was reset to an older state.
 * @throws StoreFailure "corrupt"
 */
export function sequenceOf(cursor: string | undefined, last: number, label: string): number {
  if (cursor === undefined) return 0;
  const sequence = Number(cursor);
  if (Number.isSafeInteger(sequence) && sequence >= 0 && sequence <= last) return sequence;
  throw new StoreFailure("corrupt", `${label}: change cursor ${cursor} is unknown here`);
}

/** A page of changes. Its cursor is its last object's tag, or `last` on the final page. */
export function changePage({ objects, more }: ObjectPage, last: number): ChangePage {
  const end = more ? objects.at(-1) : undefined;
  return { objects, more, cursor: end?.tag ?? String(last) };
}

/**
 * A page of as many objects as `limit` and {@link scanBytesMax} allow, and at least one. Pass
 * `more` if further objects follow the given ones.
 */
export function scanPage(objects: Iterable<NamedObject>, limit: number, more = false): ObjectPage {
  const page: NamedObject[] = [];
  let size = 0;
  for (const object of objects) {
    size += object.bytes.length;
    const isFull = page.length === limit || (size > scanBytesMax && page.length > 0);
    if (isFull) return { objects: page, more: true };
    page.push(object);
  }
  return { objects: page, more };
}
