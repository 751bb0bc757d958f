/**
 * A change stream for the sole writer of a store, where every event passes through the ring. A
 * commit could slip between a scan of the store and reading the ring, so the ring position is taken
 * first: whatever the scan misses comes from the ring, possibly twice.
 */
import type { ChangeEvent } from "../../../api/observation.ts";
import { recordName } from "../../../engine/keys/key-record.ts";
import type { WalkPorts } from "../../../engine/keys/leases/known-leases.ts";
import type { ChangeDraft } from "../../../ports/engine-ports.ts";
import { type ChangeFilter, filteredRecords, matches } from "./change-filter.ts";
import {
  absentSnapshot,
  isStateChange,
  snapshotOf,
  stateChange,
  subjectOf,
} from "./record-changes.ts";

/**
 * A ring buffer of this process's latest events, numbered. Readers pull from their own position and
 * never block the writer; one that falls behind the oldest event learns how many it missed.
 */
export class ChangeRing {
  /** Distinguishes this process's event ids from those of an earlier run or another server. */
  readonly epoch: string;
  readonly #length: number;
  readonly #events: ChangeDraft[] = [];
  // Numbers start at 1, so that there is an id before the first event.
  #head = 1;
  #waiting = new Set<() => void>();

  constructor(epoch: string, length: number) {
    this.epoch = epoch;
    this.#length = length;
  }

  /** The number that the next event gets. */
  get head(): number {
    return this.#head;
  }

  /** The oldest number that can still be read; equal to `head` when there is none. */
  get tail(): number {
    return Math.max(1, this.#head - this.#length);
  }

  publish(event: ChangeDraft): void {
    this.#events[this.#head % this.#length] = event;
    this.#head += 1;
    if (this.#waiting.size > 0) this.wakeAll();
  }

  at(position: number): ChangeDraft | undefined {
    return position >= this.tail ? this.#events[position % this.#length] : undefined;
  }

  /** The position after an event id; undefined if the id is foreign or too old. */
  positionAfter(id: string): number | undefined {
    const [epoch, number = ""] = id.split(".");
    if (epoch !== this.epoch || !/^\d{1,15}$/.test(number)) return undefined;
    const position = Number(number) + 1;
    return position >= this.tail && position <= this.#head ? position : undefined;
  }

  /** The id of the event before `position`. */
  idBefore(position: number): string {
    return `${this.epoch}.${position - 1}`;
  }

  /** Resolves with the next event, or when `wakeAll` is called. */
  next(): Promise<void> {
    return new Promise((resolve) => {
      this.onNext(resolve);
    });
  }

  /** Like `next`, with a callback; returns a function that unregisters it. */
  onNext(run: () => void): () => void {
    this.#waiting.add(run);
    return () => this.#waiting.delete(run);
  }

  wakeAll(): void {
    const waiting = this.#waiting;
    this.#waiting = new Set();
    for (const wake of waiting) wake();
  }
}

/** Max keys whose last sent version a stream remembers; beyond that it may send duplicates. */
const sentKeysMax = 100_000;

/** The id of events found by scanning the store; they have no ring position to resume from. */
export const scanEventId = "look";

export interface StreamDependencies extends WalkPorts {
  readonly ring: ChangeRing;
  readonly filter: ChangeFilter;
  /** True once the stream is to end. */
  readonly ended: () => boolean;
}

export class RingStream {
  readonly #deps: StreamDependencies;
  /** Versions that were sent, by record name. */
  readonly #sent = new Map<string, number>();
  #position: number;

  /** Takes its ring position at once, so that no later event is missed. */
  constructor(deps: StreamDependencies) {
    this.#deps = deps;
    this.#position = deps.ring.head;
  }

  async *events(): AsyncGenerator<ChangeEvent> {
    const { ring, filter, ended } = this.#deps;
    const { after, fromVersion } = filter;
    const resumed = after === undefined ? undefined : ring.positionAfter(after);
    if (resumed !== undefined) this.#position = resumed;
    else if (after !== undefined && after !== scanEventId) yield this.#missed(undefined);
    if (resumed === undefined && (after ?? fromVersion) !== undefined) yield* this.#scan();
    else yield this.#ready();
    let hasMissed = false;
    while (!ended()) {
      const passed = ring.tail - this.#position;
      if (passed > 0) {
        this.#position = ring.tail;
        hasMissed = true;
        yield this.#missed(passed);
        yield* this.#scan();
      } else if (this.#position === ring.head) {
        await ring.next();
      } else {
        const change = ring.at(this.#position);
        this.#position += 1;
        if (change === undefined || !matches(filter, change)) continue;
        const { namespace, key, version } = change;
        // A client takes what the first scan shows for old states, so a commit is sent all the same.
        const repeats =
          isStateChange(change) && !this.#markSent(namespace, key, version, !hasMissed);
        if (!repeats) yield { id: ring.idBefore(this.#position), ...change };
      }
    }
  }

  /** Sends the states that the store has, and then `ready`. Leaves the ring position alone. */
  async *#scan(): AsyncGenerator<ChangeEvent> {
    const { clock, filter, ended } = this.#deps;
    if (!filter.followsStates) return yield this.#ready();
    // A state that was sent before is left out, so its absence must not be read as a removal.
    const isComplete = this.#sent.size === 0;
    for await (const page of filteredRecords(this.#deps, filter)) {
      for (const { name, record } of page) {
        if (ended()) return;
        if (record.version <= (filter.fromVersion ?? 0)) continue;
        const subject = subjectOf(name, clock.wallMs());
        if (!this.#markSent(subject.namespace, subject.key, record.version)) continue;
        const change = stateChange(subject, absentSnapshot, snapshotOf(record));
        yield { id: scanEventId, ...change, coalesced: true };
      }
    }
    yield { ...this.#ready(), ...(isComplete && { coalesced: true }) };
  }

  /** False when a newer version was sent, or this one unless it `mayRepeat`; else remembers it. */
  #markSent(namespace = "", key = "", version = 0, mayRepeat = false): boolean {
    if (!this.#deps.filter.followsStates) return true;
    const name = recordName(namespace, key);
    const sent = this.#sent.get(name);
    if (sent !== undefined && (mayRepeat ? sent > version : sent >= version)) return false;
    if (sent !== undefined || this.#sent.size < sentKeysMax) this.#sent.set(name, version);
    return true;
  }

  #ready(): ChangeEvent {
    const { ring, clock } = this.#deps;
    return { id: ring.idBefore(this.#position), kind: "ready", atUnixMs: clock.wallMs() };
  }

  #missed(missed: number | undefined): ChangeEvent {
    const { ring, clock, filter } = this.#deps;
    // A client that resumes from this event must repeat the scan for states that follows it.
    const id = filter.followsStates ? scanEventId : ring.idBefore(this.#position);
    return { id, kind: "missed", atUnixMs: clock.wallMs(), missed };
  }
}
