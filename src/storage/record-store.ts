import {
  type ChangePage,
  type NamePage,
  type ObjectPage,
  type PageOptions,
  type StoredObject,
  StoreFailure,
} from "../engine/ports/store.ts";

/** Records that this machine holds, and that are read without waiting. */
export interface Records {
  get(name: string): StoredObject | undefined;
  getMany(names: readonly string[]): readonly (StoredObject | undefined)[];
  list(prefix: string, options: PageOptions): NamePage;
  scan(prefix: string, options: PageOptions): ObjectPage;
  changesSince(cursor: string | undefined, limit: number): ChangePage;
}

/** What the stores on a disk and on a log share: reading records, and closing once. */
export abstract class RecordStore {
  readonly label: string;
  #closed: Promise<void> | undefined;

  constructor(label: string) {
    this.label = label;
  }

  /** Runs `look` on a consistent view of all acknowledged writes. */
  protected abstract read<T>(look: (records: Records) => T): T | Promise<T>;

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
