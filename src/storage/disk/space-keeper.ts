/**
 * Looks after the space of an open disk store: refuses new data when only the reserve is left,
 * keeps the reserve's file at its size, and has the database shrunk after writes.
 */
import path from "node:path";
// Not the global ones: programs replace those in their tests.
import { clearTimeout, setTimeout } from "node:timers";
import { orUndefined } from "../../api/or-undefined.ts";
import { sleep } from "../../platform/real-timers.ts";
import type { WriteBatch } from "../../ports/store.ts";
import type { Addition } from "../../ports/store-space.ts";
import { bytesOfBatch } from "../common/entry-frame.ts";
import {
  type DiskSpace,
  diskSpaceOf,
  heldBytesMin,
  requireRoom,
  resizeReserve,
  sizeOrZero,
} from "./reserve.ts";
import { type Pages, type ShrinkProgress, shrinkBytesMin } from "./shrink.ts";

/** The disk is measured again after this time, or after writes of this share of the reserve. */
const measureMs = 10;
const measureShare = 1 / 64;

/** A record may take this many times its bytes in the database, with its page and indexes. */
const overhead = 2;

/** The most that the deletions of one batch write to the WAL. */
const deletionBytesMax = 4 * 1024 * 1024;

/** How long after a write the files are shrunk, and how long when space is short. */
const shrinkDelayMs = 3_000;
const shortDelayMs = 100;

/** The pause between two steps of shrinking, in which others can write. */
const stepPauseMs = 20;

/** A closing process shrinks for this long, and a millisecond more for each of its deletions. */
const closeMsMax = 250;

export interface SpaceDependencies {
  readonly directory: string;
  /** Bytes of admitted writes that the database has yet to take. */
  pendingBytes(): number;
  /** @throws StoreFailure */
  pages(): Pages;
  /** One step. If `drains`, the pending writes go into the database first. @throws StoreFailure */
  shrink(drains: boolean): ShrinkProgress | Promise<ShrinkProgress>;
}

/**
 * The keeper has two parts. Admission works from `#space`, the last measurement of the disk, less
 * the `#unmeasuredBytes` that were admitted since. It refuses only writes that add something, and
 * only after a new measurement. `#space` is unset until the first write is admitted.
 *
 * Shrinking is in one of these states:
 *
 * - Idle: there is no `#timer`. Every write sets one.
 * - Due: `#timer` is set. Only a request with a shorter delay replaces it, so steady writes cannot
 *   put the shrinking off for ever.
 * - Running: `#shrinking` is one step. If it leaves work (`#isUnfinished`), it sets the timer
 *   again. A timer that fires meanwhile is set again too, so two steps never overlap.
 * - Stopped (`#isClosed`): `stop` has cancelled the timer, and no new one is set. `#timer` keeps
 *   its value, because it and `#isUnfinished` tell `finish` that shrinking is still due.
 *
 * A step that fails never fails a write: it is tried again later. `#deletions` falls only after a
 * step that has left no work, and only by the deletions from before that step.
 */
export class SpaceKeeper {
  readonly #deps: SpaceDependencies;
  readonly #database: string;
  #space: DiskSpace | undefined;
  #measuredMs = 0;
  /** Bytes admitted since the disk was measured. */
  #unmeasuredBytes = 0;
  /** Records deleted since the files were last shrunk. */
  #deletions = 0;
  /** The most that the reserve's file should have held since then. */
  #wantedBytesMax = 0;
  #timer: { readonly handle: NodeJS.Timeout; readonly delayMs: number } | undefined;
  #shrinking: Promise<void> | undefined;
  #isClosed = false;
  /** The last step has left work. After `stop`, no timer stands for that. */
  #isUnfinished = false;

  constructor(deps: SpaceDependencies) {
    this.#deps = deps;
    this.#database = path.join(deps.directory, "lockd.db");
  }

  /** The space now, without what pending writes will take. */
  measure(): DiskSpace {
    const disk = diskSpaceOf(this.#deps.directory);
    let leftBytes = disk.leftBytes - overhead * this.#deps.pendingBytes();
    if (leftBytes < disk.warningBytes + sizeOrZero(`${this.#database}-wal`)) {
      const { usedBytes = 0, unusedBytes = 0 } = orUndefined(() => this.#deps.pages()) ?? {};
      // During a backup, new pages are only in the WAL, and the database has yet to grow by them.
      leftBytes -= Math.max(0, usedBytes + unusedBytes - sizeOrZero(this.#database));
      // A database that cannot shrink still reuses its pages. The WAL needs the other half.
      leftBytes += Math.min(unusedBytes, disk.reserveBytes / 2);
    }
    return { ...disk, leftBytes };
  }

  /** To be called before each batch. @throws StoreFailure "full" */
  admit(batch: WriteBatch): void {
    let adds: Addition | undefined;
    for (const step of batch) {
      if (step.kind === "delete") this.#deletions += step.when.kind === "absent" ? 0 : 1;
      else if (adds !== "data") adds = step.adds ?? adds;
    }
    this.#admit(adds, overhead * bytesOfBatch(batch));
  }

  /** The chunks of a body, as long as there is room for them. @throws StoreFailure "full" */
  async *admitting(source: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    for await (const chunk of source) {
      this.#admit("data", chunk.length);
      yield chunk;
    }
  }

  /** Has the files shrunk after `delayMs` at the latest. */
  shrinkSoon(delayMs = shortDelayMs): void {
    if (this.#isClosed || (this.#timer !== undefined && this.#timer.delayMs <= delayMs)) return;
    clearTimeout(this.#timer?.handle);
    const run = (): void => {
      this.#timer = undefined;
      if (this.#shrinking !== undefined) this.shrinkSoon();
      else this.#shrinking = this.#shrinkStep().finally(() => (this.#shrinking = undefined));
    };
    this.#timer = { handle: setTimeout(run, delayMs).unref(), delayMs };
  }

  /** Ends the background work. To be followed by `finish`. */
  async stop(): Promise<void> {
    this.#isClosed = true;
    clearTimeout(this.#timer?.handle);
    await this.#shrinking;
  }

  /** Does the shrinking that is still due, and then has the database closed. */
  async finish(shrink: () => ShrinkProgress, closeDatabase: () => void): Promise<void> {
    const startMs = performance.now();
    while ((this.#timer !== undefined || this.#isUnfinished) && this.#hasLargeFiles()) {
      const progress = orUndefined(shrink);
      // Only a process that has deleted much waits for other readers and writers.
      const waitMsMax = Math.min(this.#deletions, closeMsMax);
      const msMax = progress === "more" ? closeMsMax + this.#deletions : waitMsMax;
      if (progress === "done" || performance.now() - startMs + stepPauseMs > msMax) break;
      await sleep(stepPauseMs);
    }
    closeDatabase();
    // Takes back what this process has used, before another program does.
    const { freeBytes, heldBytes, reserveBytes } = diskSpaceOf(this.#deps.directory);
    const wantedBytes = this.#wantedBytes(reserveBytes);
    const hasWritten = this.#space !== undefined;
    const grows = wantedBytes > heldBytes && (hasWritten || freeBytes < reserveBytes);
    if (grows || (hasWritten && wantedBytes < heldBytes))
      resizeReserve(this.#deps.directory, wantedBytes);
  }

  #admit(adds: Addition | undefined, bytes: number): void {
    const space = this.#recentSpace(bytes);
    const { leftBytes, reserveBytes } = space;
    const isShort = leftBytes < this.#unmeasuredBytes + bytes;
    this.shrinkSoon(isShort ? shortDelayMs : shrinkDelayMs);
    if (isShort && adds !== undefined) {
      // Small entries may use the reserve, except for what it takes to purge this database.
      const purgeBytes = shrinkBytesMin + overhead * sizeOrZero(this.#database);
      const keptBytes = adds === "data" ? reserveBytes : Math.min(purgeBytes, reserveBytes / 2);
      requireRoom(this.#deps.directory, this.measure(), bytes, keptBytes);
    }
    this.#unmeasuredBytes += bytes;
  }

  /** Also lets the reserve's file grow, so that it covers a write of `bytes`. */
  #recentSpace(bytes: number): DiskSpace {
    const nowMs = performance.now();
    const known = this.#space;
    const isRecent = known !== undefined && nowMs - this.#measuredMs < measureMs;
    if (isRecent && this.#unmeasuredBytes + bytes < known.reserveBytes * measureShare) return known;
    const space = this.measure();
    this.#space = space;
    this.#measuredMs = nowMs;
    this.#unmeasuredBytes = 0;
    const wantedBytes = this.#wantedBytes(space.reserveBytes, bytes);
    this.#wantedBytesMax = Math.max(this.#wantedBytesMax, wantedBytes);
    const missingBytes = wantedBytes - space.heldBytes;
    // On a disk that is nearly full, the running store needs that space itself.
    const hasRoom = space.freeBytes - missingBytes >= wantedBytes;
    if (missingBytes > 0 && hasRoom) resizeReserve(this.#deps.directory, wantedBytes);
    return space;
  }

  /** What it takes to checkpoint the pending writes and then delete: little for a small store. */
  #wantedBytes(reserveBytes: number, nextBytes = 0): number {
    const pendingBytes = overhead * this.#deps.pendingBytes() + nextBytes;
    const storedBytes = sizeOrZero(this.#database) + sizeOrZero(`${this.#database}-wal`);
    const bytes = Math.min(storedBytes, deletionBytesMax) + pendingBytes;
    const rounded = heldBytesMin * (1 + Math.round(bytes / heldBytesMin));
    return Math.min(rounded, Math.floor(reserveBytes / 2));
  }

  #hasLargeFiles(): boolean {
    return sizeOrZero(this.#database) + sizeOrZero(`${this.#database}-wal`) > shrinkBytesMin;
  }

  async #shrinkStep(): Promise<void> {
    const { leftBytes, reserveBytes } = this.measure();
    const isShort = leftBytes < reserveBytes / 2;
    const deletions = this.#deletions;
    let progress: ShrinkProgress = "done";
    try {
      const drains = isShort || deletions > 0;
      if (isShort || this.#hasLargeFiles()) progress = await this.#deps.shrink(drains);
    } catch {
      // Nothing depends on it. A failure that matters shows in the next write.
      progress = "later";
    }
    this.#isUnfinished = progress !== "done";
    if (progress === "done") {
      this.#deletions -= deletions;
      if (!isShort) this.#shrinkReserve();
    } else this.shrinkSoon(progress === "more" ? stepPauseMs : shrinkDelayMs);
  }

  /** Only to what was wanted of late, so that the file is not written anew for each segment. */
  #shrinkReserve(): void {
    const { heldBytes, reserveBytes } = diskSpaceOf(this.#deps.directory);
    const wantedBytes = this.#wantedBytes(reserveBytes);
    const keptBytes = Math.max(wantedBytes, this.#wantedBytesMax);
    this.#wantedBytesMax = 0;
    if (keptBytes < heldBytes / 2) resizeReserve(this.#deps.directory, keptBytes);
    if (keptBytes > 2 * wantedBytes) this.shrinkSoon(shrinkDelayMs);
  }
}
