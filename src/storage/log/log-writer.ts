/** What an owner and a command share: plans go through one queue, and one frame is on its way. */
import type { ApplyResult, WriteBatch } from "../../engine/ports/store.ts";
import type { LogMark } from "./log-frame.ts";
import type { LogLine } from "./log-line.ts";
import { type Batch, PlanQueue, type Wish } from "./plan-queue.ts";

export abstract class LogWriter {
  abstract readonly isOwner: boolean;
  readonly line: LogLine;
  readonly queue: PlanQueue;
  /** Called after each frame of this writer, with the mark before it. */
  onAppended: ((before: LogMark) => void) | undefined;
  #working: Promise<void> | undefined;
  #sent: Batch | undefined;

  constructor(line: LogLine) {
    this.line = line;
    this.queue = new PlanQueue(line);
  }

  /** Awaited before the replica is read. Undefined if it may be read now. */
  abstract current(): Promise<void> | undefined;

  /** As `SharedLog.catchUp`. */
  abstract catchUp(): Promise<void> | undefined;

  /** Ends this writer's use of the log, after its last plan. */
  abstract leave(): Promise<void>;

  /** Answers some plans, or gets closer to that. What it throws fails all of them. */
  protected abstract step(): Promise<void>;

  async apply(plan: WriteBatch, wish?: Wish): Promise<ApplyResult> {
    this.line.ended.throwIfAborted();
    const result = this.queue.add(plan, wish);
    this.work();
    return result;
  }

  /** Appends a frame with the riders, and with whatever else waits. @throws StoreFailure */
  async flush(wish?: Wish): Promise<void> {
    await this.apply([], { ...wish, insists: true });
  }

  /** Resolves when nothing is queued or on its way. */
  async idle(): Promise<void> {
    while (this.#working !== undefined) await this.#working;
  }

  protected get hasWork(): boolean {
    return !this.queue.isEmpty;
  }

  protected work(): void {
    this.#working ??= this.#workAll();
  }

  protected failAll(error: unknown): void {
    this.queue.fail(error, this.#sent);
  }

  /** Appends the batch. False if somebody else took the number; the plans then stay queued. */
  protected async send(batch: Batch, onCounted?: () => void): Promise<boolean> {
    const { mark, node } = this.line;
    const beganMs = node.requests.clock.monotonicMs();
    this.#sent = batch;
    const counts = await this.line.append(batch.draft);
    this.#sent = undefined;
    if (!counts) return false;
    onCounted?.();
    this.queue.counted(batch, node.requests.clock.monotonicMs() - beganMs);
    this.onAppended?.(mark);
    return true;
  }

  async #workAll(): Promise<void> {
    // Plans that are made together join the first frame.
    await undefined;
    while (this.hasWork) {
      try {
        this.line.ended.throwIfAborted();
        await this.step();
      } catch (error) {
        this.failAll(error);
        this.#sent = undefined;
      }
    }
    this.#working = undefined;
  }
}
