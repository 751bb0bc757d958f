/**
 * The checkpointer: writes sealed segments into SQLite in a worker thread, one at a time and oldest
 * first. The journal uses it, and so does the local cache of a shared log.
 */

import assert from "node:assert";
import { setTimeout as sleep } from "node:timers/promises";
import type { MessagePort } from "node:worker_threads";
import { openFilesAdvice } from "../../../api/open-files-advice.ts";
import { descriptorShortage, storeFailureOf } from "../../../platform/files/sqlite-failure.ts";
import { StoreFailure } from "../../../ports/store.ts";
import {
  findProgram,
  openThread,
  programFile,
  serveRequests,
  WorkerClient,
} from "../../common/worker-thread.ts";
import { type ShrinkProgress, workerLimits } from "../shrink.ts";
import { SqliteRows } from "../sqlite-rows.ts";
import { checkpointSegment } from "./recovery.ts";
import { type JournalFiles, recycleSegment } from "./segment-file.ts";

/** With this many sealed segments waiting, writers wait too. That bounds the overlay. */
export const pendingSegmentsMax = 4;

const retryMs = 250;

interface CheckpointQueueDependencies<Segment> {
  /** Called again with the same segment after a transient failure. */
  checkpoint(segment: Segment): Promise<void>;
  /** Called with each segment that SQLite has now. */
  onCheckpointed(segment: Segment): void;
  stop(): Promise<void>;
}

/**
 * The segments that wait for the checkpointer; a segment's `path` names it in errors. A transient
 * failure (no space, a busy database) is retried indefinitely, and writes are refused once too many
 * segments wait. After any other failure the queue is `failed`.
 */
export class CheckpointQueue<Segment extends { readonly path: string }> {
  readonly #dependencies: CheckpointQueueDependencies<Segment>;
  readonly #sealed: Segment[] = [];
  #running: Promise<void> | undefined;
  #closing: AbortController = new AbortController();
  /** The last error, until a checkpoint succeeds again. Writers fail with it instead of waiting. */
  #lastError: StoreFailure | undefined;
  #failed: StoreFailure | undefined;
  #wake: (() => void)[] = [];

  constructor(dependencies: CheckpointQueueDependencies<Segment>) {
    this.#dependencies = dependencies;
  }

  /** The permanent failure that stopped the checkpointer, if any. */
  get failed(): StoreFailure | undefined {
    return this.#failed;
  }

  get isEmpty(): boolean {
    return this.#sealed.length === 0;
  }

  /** True if `waitForCapacity` would resolve at once. */
  get hasCapacity(): boolean {
    return this.#sealed.length < pendingSegmentsMax && this.#failed === undefined;
  }

  add(segment: Segment): void {
    this.#sealed.push(segment);
    this.#running ??= this.#checkpointAll();
  }

  /** Resolves when another segment may be added. @throws StoreFailure while checkpoints fail */
  async waitForCapacity(): Promise<void> {
    while (this.#sealed.length >= pendingSegmentsMax && this.#lastError === undefined) {
      await new Promise<void>((resolve) => this.#wake.push(resolve));
    }
    if (this.#failed !== undefined) throw this.#failed;
    if (this.#sealed.length >= pendingSegmentsMax && this.#lastError) throw this.#lastError;
  }

  /**
   * Resolves when SQLite has all segments added so far. @throws StoreFailure while checkpoints fail
   */
  async drain(): Promise<void> {
    const last = this.#sealed.at(-1);
    while (last !== undefined && this.#sealed.includes(last)) {
      if (this.#lastError !== undefined) throw this.#lastError;
      await new Promise<void>((resolve) => this.#wake.push(resolve));
    }
  }

  /** Checkpoints what it can and stops; true when no segment is left. */
  async close(): Promise<boolean> {
    this.#closing.abort();
    await this.#running;
    await this.#dependencies.stop();
    return this.#sealed.length === 0;
  }

  async #checkpointAll(): Promise<void> {
    for (let oldest = this.#sealed[0]; oldest !== undefined; oldest = this.#sealed[0]) {
      try {
        await this.#dependencies.checkpoint(oldest);
        this.#lastError = undefined;
        this.#sealed.shift();
        this.#dependencies.onCheckpointed(oldest);
        this.#wakeAll();
      } catch (error) {
        if (!(await this.#waitToRetry(storeFailureOf(error, oldest.path)))) break;
      }
    }
    this.#running = undefined;
  }

  async #waitToRetry(error: StoreFailure): Promise<boolean> {
    this.#lastError = error;
    const transient = isTransient(error);
    if (!transient) this.#failed = error;
    this.#wakeAll();
    if (!transient || this.#closing.signal.aborted) return false;
    const { signal } = this.#closing;
    await sleep(retryMs, undefined, { ref: false, signal }).catch(() => undefined);
    return true;
  }

  #wakeAll(): void {
    for (const wake of this.#wake.splice(0)) wake();
  }
}

/** True for transient failures: a full disk, too many open files, or a busy database. */
export function isTransient({ kind }: StoreFailure): boolean {
  return kind === "full" || kind === "unavailable";
}

/** `move` checkpoints a segment file of the journal; `cache` carries the job of `perform`. */
type CheckpointerRequest<Job> =
  | { readonly kind: "move"; readonly file: string }
  | { readonly kind: "cache"; readonly job: Job }
  | { readonly kind: "shrink" }
  | { readonly kind: "stop" };

export type SegmentCheckpointer = Pick<Checkpointer, "checkpoint" | "stop"> &
  Partial<Pick<Checkpointer, "shrink">>;

/** Heap of the worker in MiB: a segment and its rows, with headroom. */
const heapMegabytes = 96;

const program = "checkpointer-worker";

/** False in an application that has bundled lockd into one file. */
export function hasCheckpointerProgram(): boolean {
  return findProgram(program, import.meta.url) !== undefined;
}

/**
 * The worker's side of `Checkpointer`.
 * @param perform runs the jobs of a database that is not written from the journal
 */
export function serveCheckpoints<Job>(
  port: MessagePort,
  { databasePath }: { readonly databasePath: string },
  perform?: (rows: SqliteRows, job: Job) => unknown,
): void {
  // Opened by the first request, so that a busy database fails that request and it is retried.
  let rows: SqliteRows | undefined;
  serveRequests(port, databasePath, (request: CheckpointerRequest<Job>) => {
    if (request.kind === "stop") return rows?.close();
    rows ??= SqliteRows.open({ path: databasePath });
    if (request.kind === "move") return checkpointSegment(request.file, rows);
    if (request.kind === "shrink") return rows.shrink(workerLimits);
    assert(perform !== undefined, "jobs go to a worker that can perform them");
    return perform(rows, request.job);
  });
}

/** A worker that has died for lack of descriptors is started again by the next attempt. */
function deathError(reason: string): StoreFailure {
  const detail = `the journal's worker failed: ${reason}`;
  if (openFilesAdvice(reason) !== undefined) return new StoreFailure("full", detail);
  // Node.js reports a package whose files it cannot open as missing.
  const shortage = descriptorShortage();
  if (shortage === undefined) return new StoreFailure("failed", detail);
  return new StoreFailure("full", `${detail} (${shortage})`);
}

/** Runs checkpoints one after the other in a worker thread. */
export class Checkpointer<Job = never> {
  readonly #thread: WorkerClient<CheckpointerRequest<Job>>;

  /** @param moduleUrl a module that has its own `checkpointer-worker.ts` beside it, for its jobs */
  constructor(databasePath: string, moduleUrl = import.meta.url) {
    const options = { data: { databasePath }, heapMegabytes };
    this.#thread = new WorkerClient(
      (died) => openThread(programFile(program, moduleUrl), options, died),
      deathError,
    );
  }

  /** Resolves when the segment is durable in SQLite. One call at a time. @throws StoreFailure */
  async checkpoint(file: string): Promise<void> {
    await this.#thread.call({ kind: "move", file });
  }

  /** One step of shrinking the database's files. @throws StoreFailure */
  async shrink(): Promise<ShrinkProgress> {
    return (await this.#thread.call({ kind: "shrink" })) as ShrinkProgress;
  }

  /** Resolves with the job's result. @throws StoreFailure */
  perform(job: Job, transfer: ArrayBuffer[] = []): Promise<unknown> {
    return this.#thread.call({ kind: "cache", job }, transfer);
  }

  stop(): Promise<void> {
    return this.#thread.stop({ kind: "stop" });
  }
}

interface SealedSegment {
  readonly path: string;
  readonly generation: number;
  readonly names: readonly string[];
  readonly lastSeq: number;
  readonly usedBytes: number;
}

/** The journal's queue: a segment's file is recycled after its checkpoint. */
export class SealedSegments extends CheckpointQueue<SealedSegment> {
  /** @param onCheckpointed is called with each segment that SQLite has now */
  constructor(
    files: JournalFiles,
    checkpointer: SegmentCheckpointer,
    onCheckpointed: (segment: SealedSegment) => void,
  ) {
    // If only recycling failed, do not checkpoint the segment again: its file may be renamed
    // already.
    let last: SealedSegment | undefined;
    const checkpoint = async (segment: SealedSegment): Promise<void> => {
      if (last !== segment) await checkpointer.checkpoint(segment.path);
      last = segment;
      await recycleSegment(files, segment);
    };
    super({ checkpoint, onCheckpointed, stop: () => checkpointer.stop() });
  }
}
