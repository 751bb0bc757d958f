/**
 * What a simulated store really holds. Durable objects survive everything; un-synced ones (only an
 * exclusive store on a disk has them) vanish when the node dies, each name from some write on.
 */
import {
  type ApplyResult,
  type ChangePage,
  changesPrefix,
  type NamedObject,
  type NamedPrecondition,
  type StoredObject,
  type VersionTag,
  type WriteBatch,
} from "../../src/ports/store.ts";
import { RecentNames } from "../../src/storage/common/recent-names.ts";
import type { Rng } from "./rng.ts";

interface PendingWrite {
  readonly name: string;
  readonly object: StoredObject | undefined;
}

/** `object` is undefined for a deletion. `isRestored`: a restore writes it, and no engine. */
type Watcher = (name: string, object: StoredObject | undefined, isRestored: boolean) => void;

export class StoreTruth {
  readonly durable = new Map<string, StoredObject>();
  readonly streams = new Map<string, Uint8Array>();
  readonly recent = new RecentNames();
  /** Called after each change of a stream by `setStream`. */
  onStream: ((name: string, bytes: Uint8Array | undefined) => void) | undefined;
  /** Raised when the store is given up; writes that were under way by then never land. */
  generation = 0;
  /** While true, new data is refused. */
  hasOnlyReserve = false;
  /** True once a batch has been refused for lack of space. */
  wasFull = false;
  /** Called for a batch with more steps than the seed allows. An engine might swallow an error. */
  onOversized: ((names: readonly string[]) => void) | undefined;
  readonly #watchers: Watcher[] = [];
  /** Write batches in the volatile cache. */
  #pending: (readonly PendingWrite[])[] = [];
  #sequence = 0;
  /** Newest write that is durable. */
  #landed = 0;

  /** Calls `watcher` just before each object lands. */
  watch(watcher: Watcher): void {
    this.#watchers.push(watcher);
  }

  /** Deletes the stream if `bytes` is undefined. */
  setStream(name: string, bytes: Uint8Array | undefined): void {
    if (bytes === undefined) this.streams.delete(name);
    else this.streams.set(name, bytes);
    this.onStream?.(name, bytes);
  }

  /** Makes one object durable at once, or deletes it. */
  set(name: string, bytes: Uint8Array | undefined, isRestored: boolean): void {
    this.#land([{ name, object: bytes && this.#tagged(bytes) }], isRestored);
  }

  /** Takes over the content of a restored store, so that the watchers see what has changed. */
  replaceWith({ durable, streams }: StoreTruth): void {
    for (const name of new Set([...this.durable.keys(), ...durable.keys()])) {
      this.set(name, durable.get(name)?.bytes, true);
    }
    for (const name of new Set([...this.streams.keys(), ...streams.keys()])) {
      this.setStream(name, streams.get(name));
    }
  }

  /** Puts a batch into the volatile cache if its preconditions hold there. */
  stage(batch: WriteBatch): Exclude<ApplyResult, { kind: "unknown" }> {
    const writes: PendingWrite[] = [];
    const holds = ({ name, when }: NamedPrecondition): boolean => {
      const earlier = writes.findLast((write) => write.name === name);
      const tag = (earlier === undefined ? this.#latest(name) : earlier.object)?.tag;
      return when.kind === "any" || (when.kind === "absent" ? tag === undefined : tag === when.tag);
    };
    for (const [at, step] of batch.entries()) {
      const { name, dependsOn = step } = step;
      if (!holds(step) || !holds(dependsOn)) return { kind: "conflict", step: at };
      writes.push({ name, object: step.kind === "delete" ? undefined : this.#tagged(step.bytes) });
    }
    this.#pending.push(writes);
    return { kind: "applied", tags: writes.map(({ object }) => object?.tag) };
  }

  /** Makes everything staged so far durable. */
  sync(): void {
    for (const batch of this.#pending) this.#land(batch);
    this.#pending = [];
  }

  /**
   * Power loss: each unsynced batch is lost or kept as a whole, and a later batch on the same names
   * never survives the loss of an earlier one. True if any was lost.
   */
  loseUnsynced(rng: Rng): boolean {
    const lost = new Set<string>();
    for (const batch of this.#pending) {
      const isKept = !batch.some(({ name }) => lost.has(name)) && rng.chance(0.4);
      if (isKept) this.#land(batch);
      else for (const { name } of batch) lost.add(name);
    }
    this.#pending = [];
    return lost.size > 0;
  }

  /** Another store with what is durable in this one. */
  copy(): StoreTruth {
    const copy = new StoreTruth();
    for (const [name, object] of this.durable) copy.durable.set(name, object);
    for (const [name, bytes] of this.streams) copy.streams.set(name, bytes);
    copy.#sequence = this.#sequence;
    copy.#landed = this.#landed;
    return copy;
  }

  /** Durable objects in the order of their names (those of the simulator are ASCII). */
  objects(prefix: string): readonly NamedObject[] {
    return [...this.durable]
      .filter(([name]) => name.startsWith(prefix))
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .map(([name, object]) => ({ name, ...object }));
  }

  streamNames(prefix: string): readonly string[] {
    return [...this.streams.keys()].filter((name) => name.startsWith(prefix)).sort();
  }

  /** Writes land in the order of their tags, so that order is also the order of changes. */
  changesSince(cursor: string | undefined, limit: number): ChangePage {
    const since = Number(cursor ?? 0);
    const newer = this.objects(changesPrefix)
      .filter(({ tag }) => orderOf(tag) > since)
      .sort((one, other) => orderOf(one.tag) - orderOf(other.tag));
    const objects = newer.slice(0, limit);
    const end = objects.at(-1);
    const more = newer.length > limit;
    const last = more && end !== undefined ? orderOf(end.tag) : this.#landed;
    return { objects, more, cursor: String(last) };
  }

  #tagged(bytes: Uint8Array): StoredObject {
    this.#sequence += 1;
    return { bytes, tag: `v${this.#sequence}` as VersionTag };
  }

  #latest(name: string): StoredObject | undefined {
    const staged = this.#pending.flat().findLast((write) => write.name === name);
    return staged === undefined ? this.durable.get(name) : staged.object;
  }

  #land(batch: readonly PendingWrite[], isRestored = false): void {
    for (const { name, object } of batch) {
      for (const watcher of this.#watchers) watcher(name, object, isRestored);
      this.recent.add(name);
      if (object === undefined) this.durable.delete(name);
      else {
        this.durable.set(name, object);
        this.#landed = Math.max(this.#landed, orderOf(object.tag));
      }
    }
  }
}

function orderOf(tag: VersionTag): number {
  return Number(tag.slice(1));
}
