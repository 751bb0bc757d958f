/**
 * The sealed segments of a journal waiting to be moved into SQLite, one at a time and oldest first.
 * A moved segment's file can be reused.
 *
 * A transient failure (no space, a busy database) is retried indefinitely, and writes are refused
 * once too many segments are waiting. After any other failure the store is `failed`.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { StoreFailure } from "../../../engine/ports/store.ts";
import { AskedThread, openThread, programFile } from "../../asked-thread.ts";
import { storeFailureOf } from "../sqlite-failure.ts";
import { type JournalFiles, retire } from "./segment-file.ts";

export type MoveRequest =
  | { readonly kind: "move"; readonly file: string }
  | { readonly kind: "stop" };

export interface SegmentMover {
  /** Resolves when the segment is durable in SQLite. One call at a time. @throws StoreFailure */
  move(file: string): Promise<void>;
  stop(): Promise<void>;
}

/** Heap of the worker in MiB: a segment and its rows, with room. */
const heapMegabytes = 96;

/** Moves segments one after the other in a thread of its own. */
export class Mover implements SegmentMover {
  readonly #thread: AskedThread<MoveRequest>;

  constructor(databasePath: string) {
    const options = { data: { databasePath }, heapMegabytes };
    this.#thread = new AskedThread(
      (died) => openThread(programFile("mover-worker", import.meta.url), options, died),
      (reason) => new StoreFailure("failed", `the journal's worker failed: ${reason}`),
    );
  }

  async move(file: string): Promise<void> {
    await this.#thread.ask({ kind: "move", file });
  }

  stop(): Promise<void> {
    return this.#thread.stop({ kind: "stop" });
  }
}

/** Sealed segments that wait for the mover, beyond which writers wait. Bounds the overlay. */
export const unmovedSegmentsMax = 4;

const moveRetryMs = 250;

interface SealedSegment {
  readonly path: string;
  readonly generation: number;
  readonly names: ReadonlySet<string>;
  readonly lastSeq: number;
}

export class SealedSegments {
  readonly #files: JournalFiles;
  readonly #mover: SegmentMover;
  readonly #moved: (segment: SealedSegment) => void;
  readonly #sealed: SealedSegment[] = [];
  #moving: Promise<void> | undefined;
  #closing: AbortController = new AbortController();
  /** The mover's last error, until it succeeds again; writers do not wait for a stuck mover. */
  #stuck: StoreFailure | undefined;
  #failed: StoreFailure | undefined;
  #wake: (() => void)[] = [];

  /** @param moved is called with each segment that SQLite has now */
  constructor(files: JournalFiles, mover: SegmentMover, moved: (segment: SealedSegment) => void) {
    this.#files = files;
    this.#mover = mover;
    this.#moved = moved;
  }

  /** The permanent failure that stopped the mover, if any. */
  get failed(): StoreFailure | undefined {
    return this.#failed;
  }

  add(segment: SealedSegment): void {
    this.#sealed.push(segment);
    this.#moving ??= this.#moveAll();
  }

  /** Resolves when another segment may be added. @throws StoreFailure when the mover is stuck */
  async room(): Promise<void> {
    while (this.#sealed.length >= unmovedSegmentsMax && this.#stuck === undefined) {
      await new Promise<void>((resolve) => this.#wake.push(resolve));
    }
    if (this.#failed !== undefined) throw this.#failed;
    if (this.#sealed.length >= unmovedSegmentsMax && this.#stuck) throw this.#stuck;
  }

  /** Resolves when all segments added so far are moved. @throws StoreFailure if that is stuck */
  async moved(): Promise<void> {
    const last = this.#sealed.at(-1);
    while (last !== undefined && this.#sealed.includes(last)) {
      if (this.#stuck !== undefined) throw this.#stuck;
      await new Promise<void>((resolve) => this.#wake.push(resolve));
    }
  }

  /** Moves what can be moved; true when nothing is left. */
  async close(): Promise<boolean> {
    this.#closing.abort();
    await this.#moving;
    await this.#mover.stop();
    return this.#sealed.length === 0;
  }

  async #moveAll(): Promise<void> {
    // If only `retire` failed, do not move the segment again: its file may be renamed already.
    let moved: SealedSegment | undefined;
    for (let oldest = this.#sealed[0]; oldest !== undefined; oldest = this.#sealed[0]) {
      try {
        if (moved !== oldest) await this.#mover.move(oldest.path);
        moved = oldest;
        await retire(this.#files, oldest);
        this.#stuck = undefined;
        this.#sealed.shift();
        this.#moved(oldest);
        this.#wakeAll();
      } catch (error) {
        if (!(await this.#mayTryAgain(storeFailureOf(error, oldest.path)))) break;
      }
    }
    this.#moving = undefined;
  }

  async #mayTryAgain(error: StoreFailure): Promise<boolean> {
    this.#stuck = error;
    const transient = isTransient(error);
    if (!transient) this.#failed = error;
    this.#wakeAll();
    if (!transient || this.#closing.signal.aborted) return false;
    const { signal } = this.#closing;
    await sleep(moveRetryMs, undefined, { ref: false, signal }).catch(() => undefined);
    return true;
  }

  #wakeAll(): void {
    for (const wake of this.#wake.splice(0)) wake();
  }
}

/** True for transient failures: a full disk or a busy database. */
export function isTransient({ kind }: StoreFailure): boolean {
  return kind === "full" || kind === "unavailable";
}
