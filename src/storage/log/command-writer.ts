/**
 * The writer of a process that does not own the log. It looks at the log's end before it answers,
 * takes turns with others, and neither reads nor appends while a server owns the log.
 */
import { StoreFailure } from "../../engine/ports/store.ts";
import { type LogHandle, OutcomeUnknown } from "./log-handle.ts";
import { LogWriter } from "./log-writer.ts";

/** Within a call that has caught up, reads look at the log again after this time. */
const callFreshMs = 100;

/** After this time without a look, one comes before the next frame: it may be too late to trust. */
const unpolledMsMax = 10_000;

/** Each lost number adds up to this many round trips to the next pause. It halves the losses. */
const backOffTrips = 2;
const backOffTripsMax = 8;

/** Plans that have lost every number for this long fail. */
const losingMsMax = 60_000;

/** Numbers lost in a row that show more commands than a store without a server serves well. */
const contentionLosses = 10;

export class CommandWriter extends LogWriter {
  readonly isOwner = false;
  readonly #catchesUp: boolean;
  /** Those who wait for a look that has not begun yet. */
  #nextPoll: PromiseWithResolvers<void> | undefined;
  #mustPoll = false;
  #losingSinceMs: number | undefined;
  #hasSeenContention = false;
  #losses = 0;
  /** The shortest time that an append has taken. */
  #roundTripMs = Infinity;
  /** No frame is sent before this time, so that others get their turn. */
  #notBeforeMs = 0;

  /** @param catchesUp true if the user calls `catchUp` at the start of each call from outside */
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
    // A look proves nothing to plans that arrive while it is on its way.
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
    // A lost number takes two requests.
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

  /** @throws LogOwned: a reader of the log may see a frame before the owner knows that it counts */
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

  /** The winner knows the next number first, and would go on winning. */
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
