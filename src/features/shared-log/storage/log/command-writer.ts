/**
 * The writer of a process that does not own the log. It polls for new frames before it responds,
 * competes with other commands for each frame number, and neither reads nor appends while a server
 * owns the log.
 */
import { StoreFailure } from "../../../../ports/store.ts";
import { type LogHandle, OutcomeUnknown } from "./log-handle.ts";
import { LogWriter } from "./log-writer.ts";

/** Within a call that began with `catchUp`, reads poll the log again after this time. */
const callFreshMs = 100;

/**
 * After this long without a poll, the writer polls before it appends, since its handle may be
 * stale.
 */
const unpolledMsMax = 10_000;

/**
 * Each lost race for a frame adds up to this many round trips of backoff, which halves the losses.
 */
const backOffTrips = 2;
const backOffTripsMax = 8;

/** Batches that have lost every race for this long fail. */
const losingMsMax = 60_000;

/**
 * So many lost races in a row show that the store has too many commands to work without a server.
 */
const contentionLosses = 10;

export class CommandWriter extends LogWriter {
  readonly isOwner = false;
  readonly #catchesUp: boolean;
  /** The callers that wait for a poll that has not begun yet. */
  #nextPoll: PromiseWithResolvers<void> | undefined;
  #mustPoll = false;
  #losingSinceMs: number | undefined;
  #hasSeenContention = false;
  #losses = 0;
  /** The shortest time that an append has taken. */
  #roundTripMs = Infinity;
  /** No frame is sent before this time, so that other commands get to write. */
  #notBeforeMs = 0;

  /**
   * @param catchesUp true if the store's user calls `catchUp` at the start of each of its own calls
   */
  constructor(handle: LogHandle, catchesUp: boolean) {
    super(handle);
    this.#catchesUp = catchesUp;
  }

  beforeRead(): Promise<void> | undefined {
    return this.#isFresh() ? undefined : this.catchUp();
  }

  catchUp(): Promise<void> {
    this.#nextPoll ??= Promise.withResolvers();
    this.wake();
    return this.#nextPoll.promise;
  }

  async finish(): Promise<void> {
    if (this.queue.deferredWrites.size > 0) await this.flush();
  }

  protected override get hasWork(): boolean {
    return super.hasWork || this.#nextPoll !== undefined;
  }

  protected override failAll(error: unknown): void {
    super.failAll(error);
    this.#nextPoll?.reject(error instanceof OutcomeUnknown ? error.cause : error);
    this.#nextPoll = undefined;
    this.#losingSinceMs = undefined;
  }

  protected async step(): Promise<void> {
    const { handle, queue } = this;
    const { clock, ports } = handle.node.requests;
    const waitMs = this.#notBeforeMs - clock.monotonicMs();
    if (waitMs > 0 && !queue.isEmpty) await ports.pause(waitMs, handle.ended);
    const isPollOverdue = handle.msSinceTail() > unpolledMsMax || handle.liveOwner() !== undefined;
    const shouldPoll =
      this.#mustPoll || this.#nextPoll !== undefined || waitMs > 0 || isPollOverdue;
    // A poll is too old for batches that arrive while it is in flight.
    const queuedBeforePoll = shouldPoll ? queue.length : 0;
    if (shouldPoll) await this.#poll();
    if (queue.isEmpty) return;
    const prepared = queue.prepare();
    if (!prepared.needsFrame) {
      const results = this.#isFresh()
        ? prepared.results
        : prepared.results.slice(0, queuedBeforePoll);
      if (results.length > 0) {
        this.#losingSinceMs = undefined;
        queue.resolveAll({ ...prepared, results });
      } else this.#mustPoll = true;
      return;
    }
    const startedMs = clock.monotonicMs();
    const isCommitted = await this.send(prepared);
    // A lost race takes two requests: the create, and reading the winner's frame.
    this.#roundTripMs = Math.min(
      this.#roundTripMs,
      (clock.monotonicMs() - startedMs) / (isCommitted ? 1 : 2),
    );
    if (isCommitted) this.#noteWin();
    else this.#noteLoss(startedMs);
  }

  #isFresh(): boolean {
    const { handle } = this;
    const isRecent = this.#catchesUp && !this.#mustPoll && handle.msSinceTail() < callFreshMs;
    return isRecent && !handle.ended.aborted && handle.liveOwner() === undefined;
  }

  /**
   * @throws LogOwned, because a reader could see a frame before its owner knows that it is
   *   committed
   */
  async #poll(): Promise<void> {
    const waiting = this.#nextPoll;
    this.#nextPoll = undefined;
    const before = this.handle.position.number;
    try {
      await this.handle.follow();
      const owned = this.handle.liveOwner();
      if (owned !== undefined) throw owned;
    } catch (error) {
      waiting?.reject(error);
      throw error;
    }
    this.#mustPoll = false;
    this.#hasSeenContention ||= this.handle.position.number > before && !this.queue.isEmpty;
    waiting?.resolve();
  }

  /** A winner backs off too: it knows the next number first, and would otherwise keep winning. */
  #noteWin(): void {
    if (this.#hasSeenContention) this.#backOff(1, 3);
    this.#losses = 0;
    this.#hasSeenContention = false;
    this.#losingSinceMs = undefined;
  }

  #backOff(tripsMin: number, tripsMax: number): void {
    const { clock, ports } = this.handle.node.requests;
    const trips = tripsMin + (tripsMax - tripsMin) * ports.random.fraction();
    this.#notBeforeMs = clock.monotonicMs() + trips * this.#roundTripMs;
  }

  #noteLoss(startedMs: number): void {
    this.#mustPoll = true;
    this.#hasSeenContention = true;
    this.#backOff(0, Math.min(backOffTrips * this.#losses, backOffTripsMax));
    this.#losses += 1;
    if (this.#losses === contentionLosses) this.handle.node.onContention?.();
    this.#losingSinceMs ??= startedMs;
    if (startedMs - this.#losingSinceMs < losingMsMax) return;
    const detail = `others were faster for ${losingMsMax / 1000} s; this store needs a server`;
    throw new StoreFailure("unavailable", `${this.handle.label}: ${detail}`);
  }
}
