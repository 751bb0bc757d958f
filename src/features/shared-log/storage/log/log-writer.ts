/**
 * Group commit on a shared log, for owners and commands alike. Write batches wait in one queue, and
 * one frame at a time carries all that have arrived.
 */
import type { EndRenewal } from "../../../../ports/shared-log.ts";
import { type ApplyResult, StoreFailure, type WriteBatch } from "../../../../ports/store.ts";
import {
  bytesOfBatch,
  type JournalEntry,
  tagAfter,
} from "../../../../storage/common/entry-frame.ts";
import { firstFailingStep } from "../../../../storage/common/record-store.ts";
import type { FrameDraft, LogPosition } from "./log-frame.ts";
import { type LogHandle, OutcomeUnknown } from "./log-handle.ts";

export abstract class LogWriter {
  abstract readonly isOwner: boolean;
  readonly handle: LogHandle;
  readonly queue: WriteQueue;
  /** Called after each frame of this writer, with the position before it. */
  onAppended: ((before: LogPosition) => void) | undefined;
  #running: Promise<void> | undefined;
  #sent: PreparedFrame | undefined;

  constructor(handle: LogHandle) {
    this.handle = handle;
    this.queue = new WriteQueue(handle);
  }

  /** Awaited before the replica is read. Undefined if it may be read now. */
  abstract beforeRead(): Promise<void> | undefined;

  /** As `SharedLog.catchUp`. */
  abstract catchUp(): Promise<void> | undefined;

  /** As `SharedLog.deferCatchUp`. */
  deferCatchUp?(): boolean;

  /** As `SharedLog.turn`. */
  turn?(): Promise<void> | undefined;

  /** As `SharedLog.beginRenewal`. */
  beginRenewal?(): EndRenewal;

  /** Ends this writer's use of the log, after its last write batch. */
  abstract finish(): Promise<void>;

  /**
   * One round of the writer: resolves some queued batches, or prepares for that. If it throws, all
   * of them fail.
   */
  protected abstract step(): Promise<void>;

  async apply(batch: WriteBatch, options?: FrameOptions): Promise<ApplyResult> {
    this.handle.ended.throwIfAborted();
    const result = this.queue.add(batch, options);
    this.wake();
    return result;
  }

  /** Appends a frame with the deferred writes and all queued batches. @throws StoreFailure */
  async flush(options?: FrameOptions): Promise<void> {
    await this.apply([], { ...options, forcesFrame: true });
  }

  /** Resolves when nothing is queued or in flight. */
  async idle(): Promise<void> {
    while (this.#running !== undefined) await this.#running;
  }

  protected get hasWork(): boolean {
    return !this.queue.isEmpty;
  }

  protected wake(): void {
    this.#running ??= this.#runSteps();
  }

  protected failAll(error: unknown): void {
    this.queue.fail(error, this.#sent);
  }

  /** Appends the frame. False if another writer took its number; the batches then stay queued. */
  protected async send(prepared: PreparedFrame, onCommitted?: () => void): Promise<boolean> {
    const { position, node } = this.handle;
    const startedMs = node.requests.clock.monotonicMs();
    this.#sent = prepared;
    const isCommitted = await this.handle.append(prepared.draft);
    this.#sent = undefined;
    if (!isCommitted) return false;
    onCommitted?.();
    this.queue.resolveCommitted(prepared, node.requests.clock.monotonicMs() - startedMs);
    this.onAppended?.(position);
    return true;
  }

  async #runSteps(): Promise<void> {
    // Lets batches that are applied in the same tick share the first frame.
    await undefined;
    while (this.hasWork) {
      try {
        this.handle.ended.throwIfAborted();
        await this.step();
      } catch (error) {
        this.failAll(error);
        this.#sent = undefined;
      }
    }
    this.#running = undefined;
  }
}

/** Max bytes of a frame, unless its first batch alone is larger. */
const frameBytesMax = 2 * 1024 * 1024;

/** Max bytes of queued batches; beyond it a batch is refused, not held in memory. */
const queuedBytesMax = 64 * 1024 * 1024;

/**
 * Group commit waits at most this share of a round trip, and only while more batches keep arriving.
 */
const groupWaitShare = 0.5;
const groupQuietMs = 2;

/** What a caller needs of the next frame besides its write batch. */
interface FrameOptions {
  /** A frame is appended even if no batch changes anything. */
  readonly forcesFrame?: boolean;
  readonly encryptionMetadata?: string;
}

interface QueuedBatch extends FrameOptions {
  readonly batch: WriteBatch;
  readonly bytes: number;
  resolve(result: ApplyResult): void;
  reject(error: unknown): void;
}

/** The first batches of the queue, checked against the replica. They stay queued until resolved. */
interface PreparedFrame {
  readonly draft: FrameDraft;
  /** False if no batch writes anything, so that resolving them is only a read. */
  readonly needsFrame: boolean;
  readonly results: readonly ApplyResult[];
}

/**
 * The write batches that wait for a frame. Their preconditions are checked only when the frame is
 * prepared, against exactly the state before it, and again if another writer takes its number.
 */
class WriteQueue {
  /**
   * Writes that nobody waits for; the next frame carries them along. Undefined deletes the name.
   */
  readonly deferredWrites = new Map<string, Uint8Array | undefined>();
  readonly #handle: LogHandle;
  #queued: QueuedBatch[] = [];
  #queuedBytes = 0;
  /** How many callers the last frame resolved or left queued, and how long it took. */
  #expectedCount = 0;
  #roundTripMs = 0;
  #onGroupComplete: (() => void) | undefined;

  constructor(handle: LogHandle) {
    this.#handle = handle;
  }

  get length(): number {
    return this.#queued.length;
  }

  get isEmpty(): boolean {
    return this.#queued.length === 0;
  }

  /** @throws StoreFailure "unavailable" */
  add(batch: WriteBatch, options?: FrameOptions): Promise<ApplyResult> {
    const bytes = bytesOfBatch(batch);
    if (this.#queuedBytes + bytes > queuedBytesMax && batch.length > 0) {
      throw new StoreFailure("unavailable", `${this.#handle.label}: too many waiting writes`);
    }
    this.#queuedBytes += bytes;
    return new Promise((resolve, reject) => {
      this.#queued.push({ ...options, batch, bytes, resolve, reject });
      if (this.#queued.length >= this.#expectedCount) this.#onGroupComplete?.();
    });
  }

  /**
   * Waits briefly for the callers of the last frame to write again, like `commit_delay` in
   * PostgreSQL. If the frame left with the first of them, all others would wait two round trips.
   */
  async waitForGroup(): Promise<void> {
    const { clock, ports } = this.#handle.node.requests;
    const untilMs = clock.monotonicMs() + groupWaitShare * this.#roundTripMs;
    for (let count = 0; count < this.#queued.length;) {
      count = this.#queued.length;
      if (count >= this.#expectedCount || clock.monotonicMs() >= untilMs) return;
      // The pause is left to run out: aborting it would build two errors for each frame.
      await new Promise<void>((resolve) => {
        this.#onGroupComplete = resolve;
        void ports.pause(groupQuietMs).then(resolve);
      });
      this.#onGroupComplete = undefined;
    }
  }

  prepare(): PreparedFrame {
    const { replica } = this.#handle.node;
    const entries: JournalEntry[] = [];
    const newest = new Map<string, JournalEntry>();
    const write = (name: string, bytes: Uint8Array | undefined): JournalEntry => {
      const entry = { name, bytes, seq: replica.position.seq + entries.length + 1 };
      entries.push(entry);
      newest.set(name, entry);
      return entry;
    };
    const tagOf = (name: string) => {
      const entry = newest.get(name);
      return entry === undefined ? replica.tagOf(name) : tagAfter(entry);
    };
    for (const [name, bytes] of this.deferredWrites) write(name, bytes);
    const results: ApplyResult[] = [];
    let size = 0;
    let needsFrame = false;
    let encryptionMetadata: string | undefined;
    for (const queued of this.#queued) {
      size += queued.bytes;
      if (size > frameBytesMax && results.length > 0) break;
      const step = firstFailingStep(queued.batch, tagOf);
      const tags = (step === -1 ? queued.batch : []).map((one) =>
        tagAfter(write(one.name, one.kind === "put" ? one.bytes : undefined)),
      );
      results.push(step === -1 ? { kind: "applied", tags } : { kind: "conflict", step });
      needsFrame ||= tags.length > 0 || queued.forcesFrame === true;
      encryptionMetadata = queued.encryptionMetadata ?? encryptionMetadata;
    }
    return { draft: { kind: "plans", entries, keyNote: encryptionMetadata }, needsFrame, results };
  }

  /** Resolves the batches of a prepared frame with their results. */
  resolveAll({ results }: PreparedFrame): void {
    const taken = this.#take(results.length);
    for (const [at, result] of results.entries()) taken[at]?.resolve(result);
  }

  /** Like `resolveAll`, after the frame was committed. */
  resolveCommitted(prepared: PreparedFrame, roundTripMs: number): void {
    for (const { name, bytes } of this.deferredWrites.size === 0 ? [] : prepared.draft.entries) {
      if (this.deferredWrites.get(name) === bytes) this.deferredWrites.delete(name);
    }
    this.#expectedCount = this.#queued.length;
    this.#roundTripMs = roundTripMs;
    this.resolveAll(prepared);
  }

  /** Fails all queued batches. Only those in the frame that was `sent` may have taken effect. */
  fail(error: unknown, sent: PreparedFrame | undefined): void {
    const isUnknown = error instanceof OutcomeUnknown;
    for (const [at, queued] of this.#take(this.#queued.length).entries()) {
      const result = sent?.results[at];
      const mayHaveCommitted = isUnknown && result?.kind === "applied" && result.tags.length > 0;
      if (mayHaveCommitted) queued.resolve({ kind: "unknown", cause: error });
      else queued.reject(isUnknown ? error.cause : error);
    }
  }

  #take(count: number): QueuedBatch[] {
    const taken = this.#queued.splice(0, count);
    for (const { bytes } of taken) this.#queuedBytes -= bytes;
    return taken;
  }
}
