/**
 * An open shared log: reads new frames into the node's replica and appends the node's own, one call
 * at a time.
 *
 * Garbage collection deletes old frames and so frees their numbers. A node that has stalled could
 * therefore take a deleted number for the tail of the log, or create a frame under it. So a
 * response is believed only within `trustMs` of the last one that showed the tail, by the store's
 * clock. After that the handle is stale and ends for good: the node opens a new one, and its queued
 * writes fail.
 *
 * A frame that the store has lost also looks like the tail, and only a listing shows the frames
 * after the gap. A handle lists the frames when it opens, when it has not polled for a while, and
 * before it claims the log. `FailoverChecks` deals with a service that loses its newest frames.
 */
import type { LogStatus } from "../../../../ports/shared-log.ts";
import { LogOwned, StoreFailure } from "../../../../ports/store.ts";
import { RecentNames } from "../../../../storage/common/recent-names.ts";
import type { Blob, Got } from "../blobs/blobs.ts";
import { FailoverChecks, stillHas } from "./failover-checks.ts";
import { GiveWay } from "./give-way.ts";
import {
  continues,
  decodeLogFrame,
  encodeLogFrame,
  type FrameDraft,
  type LogFrame,
  type LogPosition,
  positionAfter,
} from "./log-frame.ts";
import { framePrefix, numberedName } from "./log-objects.ts";
import type { LogRequests } from "./log-requests.ts";
import { getFrames, highestFrame } from "./read-frames.ts";
import type { Replica } from "./replica.ts";

/** Max frames that are read at once. */
export const readAheadMax = 32;

/** A reader that is behind requests at least this many: writers add one with each round trip. */
const readAheadMin = 3;

/** Unless it is losing, it reads ahead by only this share of what it has read, to waste little. */
const readAheadShare = 1 / 3;

/** A poll this long after the last one also lists the frames. Standbys poll more often. */
export const unlistedMsMax = 1_500;

/** A handle that is further behind than this looks for a checkpoint. */
const replayedFramesMax = 64;

/** Responses that the caller of `follow` has fetched already. */
interface PrefetchedFrames {
  /** One for each of the next frame numbers. */
  readonly frames: readonly Got[];
  /** The result of `highestFrame`. */
  readonly highestListed: number;
}

/** The state of one process that outlives its handles. */
export interface LogNode {
  readonly requests: LogRequests;
  readonly replica: Replica;
  readonly writer: string;
  /** Called each time a command has lost the race for the next frame many times in a row. */
  readonly onContention?: (() => void) | undefined;
  /**
   * Called when the store no longer has the replica's last frame, before the replica is replaced.
   */
  readonly onFramesLost?: ((known: LogPosition) => void) | undefined;
}

/** What the listing of checkpoints showed when the handle was opened. */
interface InitialListing {
  readonly at: number;
  readonly checkpoint: { readonly number: number; readonly size: number };
  /** True if garbage collection would find something to delete. */
  readonly hasGarbage: boolean;
}

/** The frame may or may not be committed, and may even land later. The handle has ended. */
export class OutcomeUnknown extends Error {
  override readonly name = "OutcomeUnknown";
}

export class LogHandle {
  readonly node: LogNode;
  readonly initialListing: InitialListing;
  readonly failover: FailoverChecks;
  readonly giveWay: GiveWay;
  /** Of the frames that this handle has applied. No other one changes the replica meanwhile. */
  readonly recent = new RecentNames();
  /** The newest checkpoint that this node knows of. */
  checkpoint: InitialListing["checkpoint"];
  /** Called with each frame that this handle did not write, before it is applied to the replica. */
  onForeignFrame: ((frame: LogFrame) => void) | undefined;
  /** Called when the handle is far behind. It may move the replica to a checkpoint. */
  skipAhead: (() => Promise<void>) | undefined;
  /** Called before frames are left out. False if they must be read. May end the handle. */
  maySkip: (() => boolean) | undefined;
  readonly #ending = new AbortController();
  /** By the store's clock, like the next two: the time from which staleness is counted. */
  #confirmedAt: number;
  /** The time of the last response that showed the tail. */
  #tailSeenAt = 0;
  #lastFrameWrittenAt = Infinity;
  #tailSeenUpMs: number;

  constructor(node: LogNode, initialListing: InitialListing) {
    this.node = node;
    this.initialListing = initialListing;
    this.failover = new FailoverChecks(node.requests, this.ended);
    this.giveWay = new GiveWay(node.requests, this.ended);
    this.checkpoint = initialListing.checkpoint;
    this.#confirmedAt = initialListing.at;
    this.#tailSeenUpMs = node.requests.clock.upMs();
    node.replica.onLost = (reason) => void this.end(reason);
  }

  get position(): LogPosition {
    return this.node.replica.position;
  }

  get label(): string {
    return this.node.requests.ports.blobs.label;
  }

  get ended(): AbortSignal {
    return this.#ending.signal;
  }

  /** Ends the handle for good. Returns the first reason, if it has ended before. */
  end(reason: StoreFailure): StoreFailure {
    this.#ending.abort(reason);
    return this.ended.reason as StoreFailure;
  }

  /** Time since a response last showed the tail of the log, by this machine's clock. */
  msSinceTail(): number {
    return this.node.requests.clock.upMs() - this.#tailSeenUpMs;
  }

  /**
   * True if the response holds the replica's last frame. It may not: a cache can be copied from
   * elsewhere, and a store can be restored to an earlier state.
   */
  matchesPosition({ at, blob }: Got): boolean {
    this.refuseStale(at);
    if (blob === undefined || this.#decode(blob, this.position.number).id !== this.position.id) {
      return false;
    }
    this.#lastFrameWrittenAt = blob.written;
    return true;
  }

  /**
   * Applies new frames until it reaches the tail of the log.
   * @param attempts fewer than the retry policy's, for a caller that will soon poll again anyway
   * @throws StoreFailure
   */
  async follow(prefetched?: PrefetchedFrames, attempts = Infinity): Promise<void> {
    const { frames, highestListed } = prefetched ?? (await this.#poll(attempts));
    const from = this.position.number;
    const startedAt = frames[0]?.at ?? Infinity;
    for (let responses = frames; ;) {
      this.ended.throwIfAborted();
      for (const [index, { at, blob, holds }] of responses.entries()) {
        this.refuseStale(at);
        if (holds === false) throw await this.#endAfterLoss();
        // One round may have read from both sides of a failover. The next round's check tells.
        if (blob && holds === undefined && this.failover.isActive && !this.#isNext(blob)) break;
        if (blob !== undefined) this.#applyStored(blob);
        else if (
          highestListed > this.position.number ||
          responses.slice(index).some((later) => later.blob)
        ) {
          this.#applyStored(await this.#getSkippedFrame());
        } else return this.#noteTail(at);
      }
      const { number, owner } = this.position;
      const isChasing = number - from > replayedFramesMax && this.#lastFrameWrittenAt >= startedAt;
      if (isChasing && owner === undefined) this.giveWay.noteOutrun(number);
      const isUrgent = this.giveWay.losingMs > 0 || this.giveWay.isRenewalDue;
      const guess = (number - from) * (isUrgent ? 1 : readAheadShare);
      const wanted = Math.max(readAheadMin, responses.length, guess, highestListed - number + 1);
      responses = await this.#getNext(Math.min(Math.ceil(wanted), readAheadMax), attempts);
    }
  }

  /**
   * Tries to create the next frame, until some frame has that number. Returns false if it is
   * another writer's, which the replica has then applied. Every attempt sends the same bytes,
   * because an earlier attempt may still land.
   * @throws StoreFailure when the frame is certainly not committed; OutcomeUnknown
   */
  async append(draft: FrameDraft): Promise<boolean> {
    const { requests, replica, writer } = this.node;
    const when = this.failover.conditionAfter(this.position);
    const hasLeaseExpired = this.msSinceTail() > (this.position.owner?.leaseMs ?? Infinity);
    if (draft.kind === "claim" || hasLeaseExpired) await this.#refuseGap();
    await replica.waitForCapacity();
    this.ended.throwIfAborted();
    const frame: LogFrame = {
      ...draft,
      number: this.position.number + 1,
      id: requests.ports.random.uuid(),
      before: this.position.id,
      writer,
      time: requests.clock.wallMs(),
    };
    const name = numberedName(framePrefix, frame.number);
    const bytes = encodeLogFrame(frame);
    const signal = this.ended;
    let isSent = false;
    try {
      const isCommitted = await requests.withRetries("create", name, { signal }, async () => {
        const created = await requests.create(name, bytes, signal, when);
        isSent ||= created.made || !created.isRefused;
        if (created.made) return this.#applyCreated(frame, bytes.length, created.at);
        const options = { signal, attempts: 1, check: stillHas(this.position) };
        const { at, blob, holds } = await requests.get(name, undefined, options);
        this.refuseStale(at);
        const isOwn = blob?.bytes.equals(bytes) === true;
        if (holds === false && !isOwn) {
          // Without the frame before it, no attempt can land any more.
          isSent = false;
          throw await this.#endAfterLoss();
        }
        if (blob !== undefined && (!isOwn || (await requests.confirm(stillHas(frame), signal))))
          return this.#applyStored(blob, frame);
        const error = requests.notCreatedError(name, created);
        throw created.isRefused ? this.end(error) : error;
      });
      if (isCommitted) this.failover.noteCommitted(frame, when);
      return isCommitted;
    } catch (error) {
      if (!isSent) throw error;
      const reason = error instanceof Error ? error.message : String(error);
      const cause = this.end(new StoreFailure("outdated", reason, { cause: error }));
      throw new OutcomeUnknown(cause.message, { cause });
    }
  }

  /** As `SharedLog.confirm`. */
  confirm(): Promise<void> | undefined {
    const { position } = this;
    return this.failover.confirm(position)?.then(async (isThere) => {
      if (!isThere) throw await this.#endAfterLoss(position);
    });
  }

  /**
   * The error that names the log's owner. Undefined if this node may read and append: the log has
   * no owner, or the owner has written nothing for longer than its lease, by the store's clock.
   * After a step of that clock, the owner's silence is counted from the step.
   */
  liveOwner(): LogOwned | undefined {
    const { owner, number } = this.position;
    if (owner === undefined) return undefined;
    const { clock } = this.node.requests;
    const step = clock.steps.at(-1);
    const sinceStepMs = step === undefined ? Infinity : clock.wallMs() - step.atMs - step.byMs;
    const ageMs = clock.elapsedMs(this.#lastFrameWrittenAt, this.#tailSeenAt);
    const silentMs = Math.min(ageMs, sinceStepMs);
    if (silentMs > owner.leaseMs) return undefined;
    const freeInMs = owner.leaseMs - Math.max(0, silentMs);
    return new LogOwned(this.label, owner, { freeInMs, frame: number });
  }

  status(): LogStatus {
    const { number, owner } = this.position;
    return {
      frame: number,
      checkpoint: this.checkpoint.number,
      owner,
      ownedUntilMs: owner && this.#lastFrameWrittenAt + owner.leaseMs,
      behindMs: Math.round(this.msSinceTail()),
      lastFailure: this.node.requests.lastFailure,
    };
  }

  /**
   * @throws StoreFailure "outdated" if a response of the time `at` comes so late that garbage
   *   collection may have deleted the frames it is about
   */
  refuseStale(at: number): void {
    this.ended.throwIfAborted();
    if (at - this.#confirmedAt < this.node.requests.ports.times.trustMs) return;
    const detail = "this process has not read the log for too long to continue it";
    throw this.end(new StoreFailure("outdated", `${this.label}: ${detail}`));
  }

  /** The next handle continues with what the store has. */
  async #endAfterLoss(lost = this.position): Promise<StoreFailure> {
    this.node.onFramesLost?.(lost);
    await this.failover.markLoss(lost);
    return this.end(new StoreFailure("outdated", `${this.label} has lost frame ${lost.number}`));
  }

  async #poll(attempts: number, behindMax = replayedFramesMax): Promise<PrefetchedFrames> {
    const enough = this.position.number + behindMax;
    const mustList = this.msSinceTail() > unlistedMsMax;
    const listing = mustList ? this.#listHighestFrame(attempts, enough) : 0;
    const [frames, highestListed] = await Promise.all([this.#getNext(1, attempts), listing]);
    if (highestListed <= enough) return { frames, highestListed };
    // Only the next frame shows that the store has not been set back.
    if (frames[0]?.blob && this.#isNext(frames[0].blob)) await this.skipAhead?.();
    return await this.#poll(attempts, Infinity);
  }

  /** A frame that is written into a gap would start a second history. */
  async #refuseGap(): Promise<void> {
    if ((await this.#listHighestFrame(Infinity)) > this.position.number)
      await this.#getSkippedFrame();
  }

  #listHighestFrame(attempts: number, enough?: number): Promise<number> {
    const options = { attempts, signal: this.ended };
    return highestFrame(this.node.requests, this.position.number, options, enough);
  }

  async #getNext(count: number, attempts: number): Promise<readonly Got[]> {
    await this.node.replica.waitForCapacity();
    return getFrames(
      this.node.requests,
      { from: this.position.number + 1, count, attempts, check: stillHas(this.position) },
      this.ended,
    );
  }

  /**
   * Reads the next frame again after a later one was seen: it was either created meanwhile, or is
   * lost.
   */
  async #getSkippedFrame(mayBeSetBack = this.failover.isActive): Promise<Blob> {
    const name = numberedName(framePrefix, this.position.number + 1);
    const options = { signal: this.ended, check: stillHas(this.position) };
    const { at, blob, holds } = await this.node.requests.get(name, undefined, options);
    this.refuseStale(at);
    if (holds === false) throw await this.#endAfterLoss();
    if (blob !== undefined) return blob;
    if (!mayBeSetBack) throw this.end(this.node.requests.missingError(name));
    // A failover may have taken the later frame too, since it was seen.
    if ((await this.#listHighestFrame(Infinity)) > this.position.number)
      return this.#getSkippedFrame(false);
    throw this.end(new StoreFailure("outdated", `${this.label} has lost its newest frames`));
  }

  #applyCreated(frame: LogFrame, size: number, at: number): true {
    this.refuseStale(at);
    this.#apply(frame, size, at);
    this.#noteTail(at);
    return true;
  }

  /**
   * Applies a frame that was read from the store, and returns whether it is `sent`. Only the id can
   * tell, because an earlier frame of the same writer may have landed late.
   */
  #applyStored(blob: Blob, sent?: LogFrame): boolean {
    const frame = this.#decode(blob, this.position.number + 1);
    if (!continues(this.position, frame)) {
      const label = this.node.requests.labelOf(numberedName(framePrefix, this.position.number + 1));
      const why = "the store was set back while in use, or holds parts of two stores";
      const detail = `${label} does not continue the frame before it: ${why}`;
      throw this.end(new StoreFailure("corrupt", detail));
    }
    const isOwn = frame.id === sent?.id;
    if (!isOwn) {
      this.giveWay.noteForeignFrame();
      this.onForeignFrame?.(frame);
    }
    this.#apply(frame, blob.size, blob.written);
    return isOwn;
  }

  #apply(frame: LogFrame, size: number, written: number): void {
    this.node.replica.applyFrame(frame.entries, positionAfter(this.position, frame, size));
    for (const { name } of frame.entries) this.recent.add(name);
    this.#lastFrameWrittenAt = written;
    this.node.requests.clock.advancePast(frame.time, 0);
  }

  /**
   * Only for a response that proves where the tail is. Reading an existing frame proves nothing:
   * the next one may have been deleted already.
   */
  #noteTail(at: number): void {
    const { clock } = this.node.requests;
    this.#confirmedAt = Math.max(this.#confirmedAt, at);
    this.#tailSeenAt = at;
    this.giveWay.noteTail();
    this.#tailSeenUpMs = clock.upMs();
    clock.advancePast(this.position.time, clock.elapsedMs(this.#lastFrameWrittenAt, at));
    clock.isSettled = true;
  }

  #isNext(blob: Blob): boolean {
    return continues(this.position, this.#decode(blob, this.position.number + 1));
  }

  #decode({ bytes }: Blob, number: number): LogFrame {
    return decodeLogFrame(bytes, this.node.requests.labelOf(numberedName(framePrefix, number)));
  }
}
