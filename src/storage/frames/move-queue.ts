/**
 * Segments of writes that wait to be moved into SQLite, one at a time and oldest first.
 *
 * A transient failure (no space, a busy database) is retried indefinitely, and writes are refused
 * once too many segments are waiting. After any other failure the queue is `failed`.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { StoreFailure } from "../../engine/ports/store.ts";
import { storeFailureOf } from "../disk/sqlite-failure.ts";

/** Sealed segments that wait for the mover, beyond which writers wait. Bounds the overlay. */
export const unmovedSegmentsMax = 4;

const moveRetryMs = 250;

interface MoveQueueParts<Segment> {
  /** Called again with the same segment after a transient failure. */
  move(segment: Segment): Promise<void>;
  /** Called with each segment that SQLite has now. */
  moved(segment: Segment): void;
  stop(): Promise<void>;
}

/** A segment's `path` names it in errors. */
export class MoveQueue<Segment extends { readonly path: string }> {
  readonly #parts: MoveQueueParts<Segment>;
  readonly #sealed: Segment[] = [];
  #moving: Promise<void> | undefined;
  #closing: AbortController = new AbortController();
  /** The mover's last error, until it succeeds again; writers do not wait for a stuck mover. */
  #stuck: StoreFailure | undefined;
  #failed: StoreFailure | undefined;
  #wake: (() => void)[] = [];

  constructor(parts: MoveQueueParts<Segment>) {
    this.#parts = parts;
  }

  /** The permanent failure that stopped the mover, if any. */
  get failed(): StoreFailure | undefined {
    return this.#failed;
  }

  get isEmpty(): boolean {
    return this.#sealed.length === 0;
  }

  /** True if `room` would resolve at once. */
  get hasRoom(): boolean {
    return this.#sealed.length < unmovedSegmentsMax && this.#failed === undefined;
  }

  add(segment: Segment): void {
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
    await this.#parts.stop();
    return this.#sealed.length === 0;
  }

  async #moveAll(): Promise<void> {
    for (let oldest = this.#sealed[0]; oldest !== undefined; oldest = this.#sealed[0]) {
      try {
        await this.#parts.move(oldest);
        this.#stuck = undefined;
        this.#sealed.shift();
        this.#parts.moved(oldest);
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
