/** What all stores share: a base class for reads, pages and their cursors, and preconditions. */
import {
  type ChangePage,
  isCondition,
  type NamedObject,
  type NamedPrecondition,
  type NamePage,
  type ObjectPage,
  type ObjectStream,
  type PageOptions,
  type Store,
  type StoredObject,
  StoreFailure,
  scanBytesMax,
  type VersionTag,
  type WriteBatch,
} from "../../ports/store.ts";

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

  get(name: string, signal?: AbortSignal): Promise<StoredObject | undefined> {
    return this.readIfOpen((records) => records.get(name), signal);
  }

  getMany(names: readonly string[], signal?: AbortSignal): ReturnType<Store["getMany"]> {
    return this.readIfOpen((records) => records.getMany(names), signal);
  }

  list(prefix: string, options: PageOptions): Promise<NamePage> {
    return this.readIfOpen((records) => records.list(prefix, options));
  }

  scan(prefix: string, options: PageOptions): Promise<ObjectPage> {
    return this.readIfOpen((records) => records.scan(prefix, options));
  }

  changesSince(cursor: string | undefined, limit: number): Promise<ChangePage> {
    return this.readIfOpen((records) => records.changesSince(cursor, limit));
  }

  protected async readIfOpen<T>(use: (records: Records) => T | Promise<T>, signal?: AbortSignal) {
    this.refuseWhenClosed(signal);
    return this.read(use);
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

/** A body that is in memory already. */
export function streamOf(chunks: readonly Uint8Array[]): ObjectStream {
  async function* iterate(): AsyncGenerator<Uint8Array> {
    yield* chunks;
  }
  const size = chunks.reduce((sum, { length }) => sum + length, 0);
  return { size, body: { [Symbol.asyncIterator]: iterate, close: async () => {} } };
}

/** Stands for the tag that an earlier step of the same batch will assign; equals no real tag. */
const pendingTag = "?" as VersionTag;

/**
 * The first step whose precondition does not hold after the steps before it; -1 if all hold.
 * `stored` returns the tag of a name before the batch, or undefined if it is absent.
 */
export function firstFailingStep(
  batch: WriteBatch,
  stored: (name: string) => VersionTag | undefined,
): number {
  const only = batch.length === 1 ? batch[0] : undefined;
  if (only !== undefined) return holds(only, stored) && holds(only.dependsOn, stored) ? -1 : 0;
  const changed = new Map<string, VersionTag | undefined>();
  const tagNow = (name: string) => (changed.has(name) ? changed.get(name) : stored(name));
  return batch.findIndex((step) => {
    const held = holds(step, tagNow) && holds(step.dependsOn, stored);
    if (!isCondition(step)) changed.set(step.name, step.kind === "put" ? pendingTag : undefined);
    return !held;
  });
}

/** Gets the tag only when it matters, since that may take a database read. */
function holds(
  condition: NamedPrecondition | undefined,
  tagOf: (name: string) => VersionTag | undefined,
): boolean {
  if (condition === undefined || condition.when.kind === "any") return true;
  const { name, when } = condition;
  return tagOf(name) === (when.kind === "absent" ? undefined : when.tag);
}
