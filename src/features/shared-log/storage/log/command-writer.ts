/**
 * The writer of a process that does not own the log. It polls for new frames before it responds,
 * competes with other commands for each frame number, and neither reads nor appends while a server
 * owns the log.
 */
import type { EndRenewal } from "../../../../ports/shared-log.ts";
import { Contention } from "./contention.ts";
import { type LogHandle, OutcomeUnknown, unlistedMsMax } from "./log-handle.ts";
import { LogWriter } from "./log-writer.ts";
import { replacementCheck } from "./replacement-check.ts";

/** Within a call that began with `catchUp`, reads poll the log again after this time. */
const callFreshMs = 100;

/**
 * After this long without a poll, the writer polls before it appends, since its handle may be
 * stale.
 */
const unpolledMsMax = 10_000;

export class CommandWriter extends LogWriter {
  readonly isOwner = false;
  readonly #catchesUp: boolean;
  readonly #contention: Contention;
  readonly #refuseIfReplaced = replacementCheck(this.handle);
  /** The callers that wait for a poll that has not begun yet. */
  #nextPoll: PromiseWithResolvers<void> | undefined;
  /** The callers that choose their writes in the next turn. */
  #nextTurn: PromiseWithResolvers<void> | undefined;
  /** True while the frame of a turn waits for their batches. */
  #isTurnOpen = false;
  #mustPoll = false;
  #isPolling = false;
  /**
   * Counts the calls that began without a poll. A request that shows the tail of the log covers
   * those that began before it was sent.
   */
  readonly #deferred = { begun: 0, covered: 0 };
  #defersFromMs = -Infinity;

  /**
   * @param catchesUp true if the store's user calls `catchUp` at the start of each of its own calls
   */
  constructor(handle: LogHandle, catchesUp: boolean) {
    super(handle);
    this.#catchesUp = catchesUp;
    this.#contention = new Contention(handle);
  }

  beforeRead(): Promise<void> | undefined {
    if (this.#isFresh()) return undefined;
    // A deferred poll holds up the reads of all calls, and a scan must not meet one at each page.
    return this.catchUp().then(() => {
      this.#defersFromMs = this.handle.node.requests.clock.monotonicMs() + callFreshMs;
    });
  }

  override deferCatchUp(): boolean {
    const { handle } = this;
    const nowMs = handle.node.requests.clock.monotonicMs();
    const hasReaders =
      this.#isPolling || this.#nextPoll !== undefined || nowMs < this.#defersFromMs;
    const isAlone = handle.giveWay.isAlone && !this.#contention.queues;
    // After a longer time, the poll also looks for a gap in the log.
    const isRecent = handle.msSinceTail() <= unlistedMsMax && !handle.ended.aborted;
    if (hasReaders || !isAlone || !isRecent) return false;
    this.#deferred.begun += 1;
    return true;
  }

  catchUp(): Promise<void> {
    this.#nextPoll ??= Promise.withResolvers();
    this.wake();
    return this.#nextPoll.promise;
  }

  override turn(): Promise<void> | undefined {
    if (this.#isTurnOpen || !this.#catchesUp || !this.#contention.queues) return undefined;
    this.#nextTurn ??= Promise.withResolvers();
    this.wake();
    return this.#nextTurn.promise;
  }

  override beginRenewal(): EndRenewal {
    return this.#contention.beginRenewal();
  }

  async finish(): Promise<void> {
    if (this.queue.deferredWrites.size > 0) await this.flush();
    await this.#contention.giveWay.finish();
  }

  protected override get hasWork(): boolean {
    return this.#wantsToWrite || this.#nextPoll !== undefined;
  }

  get #wantsToWrite(): boolean {
    return !this.queue.isEmpty || this.#nextTurn !== undefined;
  }

  protected override failAll(error: unknown): void {
    super.failAll(error);
    this.#wakeChoosers();
    this.#nextPoll?.reject(error instanceof OutcomeUnknown ? error.cause : error);
    this.#nextPoll = undefined;
    this.#contention.giveWay.stopLosing();
  }

  protected async step(): Promise<void> {
    const pausing = this.#wantsToWrite ? this.#contention.pause() : undefined;
    if (pausing !== undefined) {
      this.#mustPoll = true;
      await pausing;
    }
    const takesTurn = this.#nextTurn || (!this.queue.isEmpty && this.#contention.queues);
    if (!takesTurn) return await this.#pollAndSend(false);
    try {
      await this.#pollAndSend(true);
    } finally {
      await this.handle.node.requests.ports.blobs.turns?.end();
    }
  }

  async #pollAndSend(takesTurn: boolean): Promise<void> {
    const { handle, queue } = this;
    const { clock } = handle.node.requests;
    const isPollOverdue = handle.msSinceTail() > unpolledMsMax || handle.liveOwner() !== undefined;
    const shouldPoll = takesTurn || this.#mustPoll || this.#nextPoll !== undefined || isPollOverdue;
    // A poll is too old for batches that arrive while it is in flight.
    const queuedBeforePoll = shouldPoll ? queue.length : 0;
    const hasReaders = this.#nextPoll !== undefined;
    if (shouldPoll) await this.#poll(takesTurn);
    if (takesTurn && (hasReaders || this.#nextTurn !== undefined)) await this.#openTurn();
    // Batches that arrive during a poll have not been through the pause yet.
    if (queue.isEmpty || (!takesTurn && this.#contention.giveWay.isPaused)) return;
    const prepared = queue.prepare();
    if (!prepared.needsFrame) {
      const results = this.#isFresh()
        ? prepared.results
        : prepared.results.slice(0, queuedBeforePoll);
      if (results.length > 0) {
        this.#contention.giveWay.stopLosing();
        queue.resolveAll({ ...prepared, results });
      } else this.#mustPoll = true;
      return;
    }
    const startedMs = clock.monotonicMs();
    const { begun } = this.#deferred;
    const isCommitted = await this.send(prepared, () => {
      this.#deferred.covered = begun;
    });
    const tookMs = clock.monotonicMs() - startedMs;
    this.#mustPoll ||= !isCommitted;
    if (isCommitted) this.#contention.noteWin(tookMs);
    else this.#contention.noteLoss(tookMs);
  }

  /** Lets the callers that have waited for this turn's poll put their batches into its frame. */
  async #openTurn(): Promise<void> {
    this.#isTurnOpen = true;
    this.#wakeChoosers();
    await this.handle.node.requests.ports.pause(0);
    this.#isTurnOpen = false;
  }

  #wakeChoosers(): void {
    this.#nextTurn?.resolve();
    this.#nextTurn = undefined;
  }

  #isFresh(): boolean {
    const { handle } = this;
    if (this.#deferred.covered < this.#deferred.begun) return false;
    const isRecent = this.#catchesUp && !this.#mustPoll && handle.msSinceTail() < callFreshMs;
    return isRecent && !handle.ended.aborted && handle.liveOwner() === undefined;
  }

  /**
   * @throws LogOwned, because a reader could see a frame before its owner knows that it is
   *   committed
   */
  async #poll(takesTurn: boolean): Promise<void> {
    const waiting = this.#nextPoll;
    this.#nextPoll = undefined;
    const before = this.handle.position.number;
    this.#isPolling = true;
    try {
      const frames = takesTurn ? await this.#contention.takeTurn() : undefined;
      await this.handle.follow(frames && { frames, highestListed: 0 });
      const owned = this.handle.liveOwner();
      if (owned !== undefined) throw owned;
      await this.#refuseIfReplaced();
    } catch (error) {
      this.#mustPoll = true;
      waiting?.reject(error);
      throw error;
    } finally {
      this.#isPolling = false;
    }
    // No call is deferred during a poll.
    this.#deferred.covered = this.#deferred.begun;
    this.#mustPoll = false;
    if (this.handle.position.number > before && this.#wantsToWrite) this.#contention.noteOthers();
    waiting?.resolve();
  }
}
