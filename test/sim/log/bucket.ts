/** What a simulated bucket really holds, and what it does with a request that reaches it. */
import type {
  BlobPage,
  ByteRange,
  Condition,
  Got,
  ListedBlob,
} from "../../../src/features/shared-log/storage/blobs/blobs.ts";
import {
  framePrefix,
  numberOfName,
} from "../../../src/features/shared-log/storage/log/log-objects.ts";
import type { Rng } from "../rng.ts";
import type { Scheduler } from "../scheduler.ts";
import { epochMs } from "../sim-clock.ts";
import { lagMsMax } from "./log-faults.ts";
import { TurnQueue } from "./turn-queue.ts";

export interface BucketObject extends ListedBlob {
  readonly bytes: Buffer;
  /** Virtual time from which it could be read. */
  readonly sinceMs: number;
}

export interface BucketWatcher {
  created(object: BucketObject): void;
  deleted(object: BucketObject): void;
}

/** A request that nobody waits for any more. */
interface LateRequest {
  readonly name: string;
  land(): void;
}

export class Bucket {
  objects = new Map<string, BucketObject>();
  /** A database checks conditions, has turns, and may lose its newest objects while in use. */
  isDatabase = false;
  /** False for a store that lists all names, also if the caller needs only the later ones. */
  listsFromName = false;
  /** If set, the store has one clock, which reports milliseconds and is ahead by this much. */
  exactClockAheadMs: number | undefined;
  /** The sum of the steps of all the store's clocks. */
  steppedMs = 0;
  pageSize: number;
  highestFrameEver = 0;
  readonly turns: TurnQueue;
  readonly watchers: BucketWatcher[] = [];
  readonly #scheduler: Scheduler;
  readonly #rng: Rng;
  readonly #tickMs: number;
  /** How far the clocks of the store's own machines differ. */
  readonly #spreadMs: number;
  readonly #lateRequests = new Set<LateRequest>();
  /** Deleted so recently that a listing may still show them. */
  #gone: { readonly object: BucketObject; readonly atMs: number }[] = [];
  #era = 0;

  constructor(scheduler: Scheduler, rng: Rng, spreadMs = rng.pick([0, 0, 900])) {
    this.#scheduler = scheduler;
    this.#rng = rng;
    this.#tickMs = rng.pick([1, 1_000, 1_000]);
    this.#spreadMs = spreadMs;
    this.pageSize = rng.pick([8, 1_000]);
    this.turns = new TurnQueue(scheduler);
  }

  /** What the store's clock showed, `agoMs` ago. */
  clock(agoMs = 0): number {
    const trueMs = epochMs + this.#scheduler.now + this.steppedMs - agoMs;
    if (this.exactClockAheadMs !== undefined) return Math.floor(trueMs + this.exactClockAheadMs);
    const ms = trueMs + this.#rng.between(0, this.#spreadMs);
    return Math.floor(ms / this.#tickMs) * this.#tickMs;
  }

  /** Lets a request arrive after `delayMs`, unless the store is set back before. */
  arrive(delayMs: number, land: () => void): void {
    const era = this.#era;
    this.#scheduler.after(delayMs, () => era === this.#era && land());
  }

  /** As `arrive`, but the request may also land just before another request for the same name. */
  arriveLate(name: string, delayMs: number, land: () => void): void {
    const request: LateRequest = { name, land: () => this.#lateRequests.delete(request) && land() };
    this.#lateRequests.add(request);
    this.arrive(delayMs, request.land);
  }

  /** True if the name was free. @param agoMs by how much the object is dated back */
  create(name: string, bytes: Buffer, agoMs = 0): boolean {
    for (const rival of this.#lateRequests) {
      if (rival.name === name && this.#rng.chance(0.4)) rival.land();
    }
    if (this.objects.has(name)) return false;
    const object = { name, bytes, written: this.clock(agoMs), sinceMs: this.#scheduler.now };
    this.objects.set(name, object);
    this.highestFrameEver = Math.max(this.highestFrameEver, numberOfName(framePrefix, name) ?? 0);
    for (const watcher of this.watchers) watcher.created(object);
    return true;
  }

  get(name: string, range: ByteRange | undefined): Got {
    const found = this.objects.get(name);
    if (found === undefined) return { at: this.clock(), blob: undefined };
    const { bytes, written } = found;
    const part = range ? bytes.subarray(range.from, range.from + range.length) : bytes;
    return { at: this.clock(), blob: { bytes: Buffer.from(part), size: bytes.length, written } };
  }

  /** Undefined if there is no condition, or this kind of store ignores it. */
  holds(condition: Condition | undefined): boolean | undefined {
    if (!this.isDatabase || condition === undefined) return undefined;
    const { same, present = [], absent = "" } = condition;
    if (same && !this.objects.get(same.name)?.bytes.includes(same.contains)) return false;
    return present.every((name) => this.objects.has(name)) && !this.objects.has(absent);
  }

  /** A page as it was `lagMs` ago, shuffled. */
  list(prefix: string, after: string | undefined, lagMs: number): BlobPage {
    const { now } = this.#scheduler;
    const thenMs = now - lagMs;
    this.#gone = this.#gone.filter(({ atMs }) => atMs >= now - lagMsMax);
    const lingering = this.#gone.filter(({ atMs }) => atMs > thenMs).map(({ object }) => object);
    const found = [...this.objects.values(), ...lingering]
      .filter(({ name }) => name.startsWith(prefix) && name > (after ?? ""))
      .filter(({ sinceMs }) => sinceMs <= thenMs)
      .sort((one, other) => (one.name < other.name ? -1 : 1));
    const page = found.slice(0, this.pageSize);
    const blobs: ListedBlob[] = [];
    for (const { name, written } of page) {
      blobs.splice(this.#rng.below(blobs.length + 1), 0, { name, written });
    }
    const next = found.length > page.length ? page.at(-1)?.name : undefined;
    return { at: this.clock(), blobs, next };
  }

  delete(name: string): void {
    const object = this.objects.get(name);
    if (object === undefined) return;
    this.objects.delete(name);
    this.#gone.push({ object, atMs: this.#scheduler.now });
    for (const watcher of this.watchers) watcher.deleted(object);
  }

  /** Returns what puts today's objects back. Requests on their way expire, unless it is `live`. */
  copy(isLive = false): () => void {
    const objects = new Map(this.objects);
    return () => {
      this.objects = new Map(objects);
      this.#gone = [];
      if (isLive) return;
      this.#lateRequests.clear();
      this.#era += 1;
    };
  }
}
