/**
 * The writer of a process that does not own the log. It looks at the log's end before it answers,
 * takes turns with others, and neither reads nor appends while a server owns the log.
 */
import { StoreFailure } from "../../engine/ports/store.ts";
import { type LogLine, OutcomeUnknown } from "./log-handle.ts";
import { LogWriter } from "./log-writer.ts";

/** Within a call that has caught up, reads look at the log again after this time. */
const callFreshMs = 100;

/** After this time without a look, one comes before the next frame: it may be too late to trust. */
const blindMsMax = 10_000;

/** Each lost number adds up to this many round trips to the next pause. It halves the losses. */
const backOffTrips = 2;
const backOffTripsMax = 8;

/** Plans that have lost every number for this long fail. */
const losingMsMax = 60_000;

/** Numbers lost in a row that show more commands than a store without a server serves well. */
const crowdedLosses = 10;

export class CommandWriter extends LogWriter {
  readonly isOwner = false;
  readonly #catchesUp: boolean;
  /** Those who wait for a look that has not begun yet. */
  #looks: PromiseWithResolvers<void> | undefined;
  #mustLook = false;
  #losingSinceMs: number | undefined;
  #hasMetOthers = false;
  #losses = 0;
  /** The shortest time that an append has taken. */
  #tripMs = Infinity;
  /** No frame is sent before this time, so that others get their turn. */
  #turnMs = 0;

  /** @param catchesUp true if the user calls `catchUp` at the start of each call from outside */
  constructor(line: LogLine, catchesUp: boolean) {
    super(line);
    this.#catchesUp = catchesUp;
  }

  current(): Promise<void> | undefined {
    return this.#isFresh() ? undefined : this.catchUp();
  }

  catchUp(): Promise<void> {
    this.#looks ??= Promise.withResolvers();
    this.work();
    return this.#looks.promise;
  }

  async leave(): Promise<void> {
    if (this.queue.riders.size > 0) await this.flush();
  }

  protected override get hasWork(): boolean {
    return super.hasWork || this.#looks !== undefined;
  }

  protected override failAll(error: unknown): void {
    super.failAll(error);
    this.#looks?.reject(error instanceof OutcomeUnknown ? error.cause : error);
    this.#looks = undefined;
    this.#losingSinceMs = undefined;
  }

  protected async step(): Promise<void> {
    const { line, queue } = this;
    const { clock, ports } = line.node.requests;
    const waitMs = this.#turnMs - clock.monotonicMs();
    if (waitMs > 0 && !queue.isEmpty) await ports.pause(waitMs, line.ended);
    const isBlind = line.sinceEndMs() > blindMsMax || line.owned() !== undefined;
    const looks = this.#mustLook || this.#looks !== undefined || waitMs > 0 || isBlind;
    // A look proves nothing to plans that arrive while it is on its way.
    const covered = looks ? queue.length : 0;
    if (looks) await this.#look();
    if (queue.isEmpty) return;
    const batch = queue.decide();
    if (!batch.needsFrame) {
      const results = this.#isFresh() ? batch.results : batch.results.slice(0, covered);
      if (results.length > 0) this.#answered(() => queue.answer({ ...batch, results }));
      else this.#mustLook = true;
      return;
    }
    const beganMs = clock.monotonicMs();
    const counts = await this.send(batch);
    // A lost number takes two requests.
    this.#tripMs = Math.min(this.#tripMs, (clock.monotonicMs() - beganMs) / (counts ? 1 : 2));
    if (counts) this.#won();
    else this.#lost(beganMs);
  }

  #isFresh(): boolean {
    const { line } = this;
    const isRecent = this.#catchesUp && !this.#mustLook && line.sinceEndMs() < callFreshMs;
    return isRecent && !line.ended.aborted && line.owned() === undefined;
  }

  /** @throws LogOwned: a reader of the log may see a frame before the owner knows that it counts */
  async #look(): Promise<void> {
    const waiting = this.#looks;
    this.#looks = undefined;
    const before = this.line.mark.number;
    try {
      await this.line.follow();
      const owned = this.line.owned();
      if (owned !== undefined) throw owned;
    } catch (error) {
      waiting?.reject(error);
      throw error;
    }
    this.#mustLook = false;
    this.#hasMetOthers ||= this.line.mark.number > before && !this.queue.isEmpty;
    waiting?.resolve();
  }

  #answered(answer: () => void): void {
    this.#losingSinceMs = undefined;
    answer();
  }

  /** The winner knows the next number first, and would go on winning. */
  #won(): void {
    if (this.#hasMetOthers) this.#yieldTurn(1, 3);
    this.#losses = 0;
    this.#hasMetOthers = false;
    this.#losingSinceMs = undefined;
  }

  #yieldTurn(tripsMin: number, tripsMax: number): void {
    const { clock, ports } = this.line.node.requests;
    const trips = tripsMin + (tripsMax - tripsMin) * ports.random.fraction();
    this.#turnMs = clock.monotonicMs() + trips * this.#tripMs;
  }

  #lost(beganMs: number): void {
    this.#mustLook = true;
    this.#hasMetOthers = true;
    this.#yieldTurn(0, Math.min(backOffTrips * this.#losses, backOffTripsMax));
    this.#losses += 1;
    if (this.#losses === crowdedLosses) this.line.node.onCrowded?.();
    this.#losingSinceMs ??= beganMs;
    if (beganMs - this.#losingSinceMs < losingMsMax) return;
    const detail = `others were faster for ${losingMsMax / 1000} s; this store needs a server`;
    throw new StoreFailure("unavailable", `${this.line.label}: ${detail}`);
  }
}
