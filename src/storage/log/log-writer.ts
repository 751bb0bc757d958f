/** What an owner and a command share: plans go through one queue, and one frame is on its way. */
import { type ApplyResult, StoreFailure, type WriteBatch } from "../../engine/ports/store.ts";
import { bytesOfPlan, type JournalEntry, tagAfter } from "../common/entry-frame.ts";
import { firstFailingStep } from "../common/preconditions.ts";
import type { Draft, LogMark } from "./log-frame.ts";
import { type LogLine, OutcomeUnknown } from "./log-handle.ts";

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

/** Bytes of one frame at most, one plan excepted. */
const frameBytesMax = 2 * 1024 * 1024;

/** Bytes of waiting plans; beyond it a plan is refused, not kept in memory. */
const queuedBytesMax = 64 * 1024 * 1024;

/** A frame waits for returning callers at most this share of a round trip, and while they come. */
const gatherShare = 0.5;
const gatherQuietMs = 2;

/** What is asked of the next frame besides a plan. */
interface Wish {
  /** A frame is appended even if no plan changes anything. */
  readonly insists?: boolean;
  readonly keyNote?: string;
}

interface Queued extends Wish {
  readonly plan: WriteBatch;
  readonly bytes: number;
  resolve(result: ApplyResult): void;
  reject(error: unknown): void;
}

/** The first plans of the queue, decided on the replica. They stay queued until it is settled. */
interface Batch {
  readonly draft: Draft;
  /** False if all its plans conflict, so that answering them is only a read. */
  readonly needsFrame: boolean;
  readonly results: readonly ApplyResult[];
}

class PlanQueue {
  /** Writes that nobody waits for; each frame takes them along. Undefined deletes the name. */
  readonly riders = new Map<string, Uint8Array | undefined>();
  readonly #line: LogLine;
  #queued: Queued[] = [];
  #queuedBytes = 0;
  /** Callers that the last frame answered or kept waiting, and how long it took. */
  #expected = 0;
  #tripMs = 0;
  #gathered: (() => void) | undefined;

  constructor(line: LogLine) {
    this.#line = line;
  }

  get length(): number {
    return this.#queued.length;
  }

  get isEmpty(): boolean {
    return this.#queued.length === 0;
  }

  /** @throws StoreFailure "unavailable" */
  add(plan: WriteBatch, wish?: Wish): Promise<ApplyResult> {
    const bytes = bytesOfPlan(plan);
    if (this.#queuedBytes + bytes > queuedBytesMax && plan.length > 0) {
      throw new StoreFailure("unavailable", `${this.#line.label}: too many waiting writes`);
    }
    this.#queuedBytes += bytes;
    return new Promise((resolve, reject) => {
      this.#queued.push({ ...wish, plan, bytes, resolve, reject });
      if (this.#queued.length >= this.#expected) this.#gathered?.();
    });
  }

  /**
   * Waits briefly for the callers that the last frame answered. A frame that left with the first of
   * them would make all others wait for two round trips.
   */
  async gather(): Promise<void> {
    const { clock, ports } = this.#line.node.requests;
    const untilMs = clock.monotonicMs() + gatherShare * this.#tripMs;
    for (let count = 0; count < this.#queued.length; ) {
      count = this.#queued.length;
      if (count >= this.#expected || clock.monotonicMs() >= untilMs) return;
      // The pause is left to run out: aborting it would build two errors for each frame.
      await new Promise<void>((resolve) => {
        this.#gathered = resolve;
        void ports.pause(gatherQuietMs).then(resolve);
      });
      this.#gathered = undefined;
    }
  }

  decide(): Batch {
    const { replica } = this.#line.node;
    const entries: JournalEntry[] = [];
    const newest = new Map<string, JournalEntry>();
    const write = (name: string, bytes: Uint8Array | undefined): JournalEntry => {
      const entry = { name, bytes, seq: replica.mark.seq + entries.length + 1 };
      entries.push(entry);
      newest.set(name, entry);
      return entry;
    };
    const tagOf = (name: string) => {
      const entry = newest.get(name);
      return entry === undefined ? replica.tagOf(name) : tagAfter(entry);
    };
    for (const [name, bytes] of this.riders) write(name, bytes);
    const results: ApplyResult[] = [];
    let [size, isWanted] = [0, false];
    let keyNote: string | undefined;
    for (const queued of this.#queued) {
      size += queued.bytes;
      if (size > frameBytesMax && results.length > 0) break;
      const step = firstFailingStep(queued.plan, tagOf);
      const tags = (step === -1 ? queued.plan : []).map((one) =>
        tagAfter(write(one.name, one.kind === "put" ? one.bytes : undefined)),
      );
      results.push(step === -1 ? { kind: "applied", tags } : { kind: "conflict", step });
      isWanted ||= tags.length > 0 || queued.insists === true;
      keyNote = queued.keyNote ?? keyNote;
    }
    return { draft: { kind: "plans", entries, keyNote }, needsFrame: isWanted, results };
  }

  /** Answers a batch that needs no frame. */
  answer({ results }: Batch): void {
    const taken = this.#take(results.length);
    for (const [at, result] of results.entries()) taken[at]?.resolve(result);
  }

  /** Answers a batch whose frame counts. */
  counted(batch: Batch, tripMs: number): void {
    for (const { name, bytes } of this.riders.size === 0 ? [] : batch.draft.entries) {
      if (this.riders.get(name) === bytes) this.riders.delete(name);
    }
    this.#expected = this.#queued.length;
    this.#tripMs = tripMs;
    this.answer(batch);
  }

  /** Fails all plans. Only those in the frame that was `sent` may have taken effect. */
  fail(error: unknown, sent: Batch | undefined): void {
    const isUnknown = error instanceof OutcomeUnknown;
    for (const [at, queued] of this.#take(this.#queued.length).entries()) {
      const result = sent?.results[at];
      const mayCount = isUnknown && result?.kind === "applied" && result.tags.length > 0;
      if (mayCount) queued.resolve({ kind: "unknown", cause: error });
      else queued.reject(isUnknown ? error.cause : error);
    }
  }

  #take(count: number): Queued[] {
    const taken = this.#queued.splice(0, count);
    for (const { bytes } of taken) this.#queuedBytes -= bytes;
    return taken;
  }
}
