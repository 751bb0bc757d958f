/**
 * One node's unbroken reading of the log. It follows frames and appends its own, a call at a time.
 *
 * Clean-up deletes old numbers, so for a node that has stalled, "made" and "nothing there" can both
 * be wrong. An answer therefore counts only within the trust time after the last one that showed
 * the end of the log, by the store's clock. A line that cannot be sure ends for good. The node then
 * opens a new one, and whatever it had queued is given up.
 *
 * A lost frame looks like the end of the log, and only a listing shows the frames behind it. A line
 * lists them when it opens, after a time without a look, and before it takes the log over.
 */
import type { LogStatus } from "../../engine/ports/shared-log.ts";
import { LogOwned, StoreFailure } from "../../engine/ports/store.ts";
import type { Blob, Got } from "../blobs/blobs.ts";
import {
  continues,
  type Draft,
  decodeLogFrame,
  encodeLogFrame,
  type LogFrame,
  type LogMark,
  markAfter,
} from "./log-frame.ts";
import { framePrefix, numberedName, numberOfName } from "./log-objects.ts";
import type { LogRequests, Patience } from "./log-requests.ts";
import type { Replica } from "./replica.ts";

/** Max frames that are read at once. */
export const windowMax = 32;

/** A reader that is behind asks for at least this many: writers add one with each round trip. */
const windowMin = 3;

/** It asks for this share of what it has read so far, since requests past the end are wasted. */
const aheadShare = 1 / 3;

/** A look this long after the last one also lists the frames. Pollers, once a second, do not. */
const unlistedMsMax = 1_500;

/** What was asked for already when a line begins to read on. */
interface FirstAnswers {
  /** The answers about the next numbers. */
  readonly frames: readonly Got[];
  /** The result of `highestFrame`. */
  readonly listed: number;
}

/** What one life of a process keeps from line to line. */
export interface LogNode {
  readonly requests: LogRequests;
  readonly replica: Replica;
  readonly writer: string;
  /** Called each time a command has lost many numbers in a row to others. */
  readonly onCrowded?: (() => void) | undefined;
  /** Called with the replica's last frame, before it is given up because the store has lost it. */
  readonly onSetBack?: ((known: LogMark) => void) | undefined;
}

/** What the listing of checkpoints showed when the line was opened. */
interface LineStart {
  readonly at: number;
  readonly checkpoint: { readonly number: number; readonly size: number };
  /** True if clean-up would find something to delete. */
  readonly hasLeftovers: boolean;
}

/** Nobody can tell whether the frame counts; it may even land later. The line has ended. */
export class OutcomeUnknown extends Error {
  override readonly name = "OutcomeUnknown";
}

export class LogLine {
  readonly node: LogNode;
  readonly start: LineStart;
  /** The newest checkpoint that this node knows of. */
  checkpoint: LineStart["checkpoint"];
  /** Called with each frame that this line did not write, before the replica takes it. */
  onOthers: ((frame: LogFrame) => void) | undefined;
  readonly #ending = new AbortController();
  /** By the store's clock: when the end of the log was last shown, and its last frame written. */
  #trustedAt: number;
  #endAt = 0;
  #written = Infinity;
  #endUpMs: number;

  constructor(node: LogNode, start: LineStart) {
    this.node = node;
    this.start = start;
    this.checkpoint = start.checkpoint;
    this.#trustedAt = start.at;
    this.#endUpMs = node.requests.clock.upMs();
    node.replica.onLost = (reason) => void this.end(reason);
  }

  get mark(): LogMark {
    return this.node.replica.mark;
  }

  get label(): string {
    return this.node.requests.ports.blobs.label;
  }

  get ended(): AbortSignal {
    return this.#ending.signal;
  }

  /** Returns the reason that stands, which is the first. */
  end(reason: StoreFailure): StoreFailure {
    this.#ending.abort(reason);
    return this.ended.reason as StoreFailure;
  }

  /** Time since the end of the log was last shown, by this machine's clock. */
  sinceEndMs(): number {
    return this.node.requests.clock.upMs() - this.#endUpMs;
  }

  /** True if the log has the replica's last frame: caches get copied, and stores get set back. */
  accepts({ at, blob }: Got): boolean {
    this.refuseUntrusted(at);
    if (blob === undefined || this.#decode(blob, this.mark.number).id !== this.mark.id) {
      return false;
    }
    this.#written = blob.written;
    return true;
  }

  /**
   * Reads on until nothing is there.
   * @param attempts for a caller that will soon look again anyway
   * @throws StoreFailure
   */
  async follow(first?: FirstAnswers, attempts = Infinity): Promise<void> {
    const from = this.mark.number;
    const { frames, listed } = first ?? (await this.#look(attempts));
    for (let answers = frames; ; ) {
      this.ended.throwIfAborted();
      for (const [index, { at, blob }] of answers.entries()) {
        this.refuseUntrusted(at);
        if (blob !== undefined) this.#learn(blob);
        else if (listed > this.mark.number || answers.slice(index).some((later) => later.blob)) {
          this.#learn(await this.#passedOver());
        } else return this.#sawEnd(at);
      }
      const wanted = Math.max(windowMin, answers.length, (this.mark.number - from) * aheadShare);
      answers = await this.#ask(Math.min(Math.ceil(wanted), windowMax), attempts);
    }
  }

  /**
   * Sends a frame to the next number, until that number holds one. False if it is somebody else's,
   * which the replica then has. Every attempt sends the same bytes: an earlier one may still land.
   * @throws StoreFailure when the frame certainly does not count, OutcomeUnknown
   */
  async append(draft: Draft): Promise<boolean> {
    const { requests, replica, writer } = this.node;
    const hasLapsed = this.sinceEndMs() > (this.mark.owner?.leaseMs ?? Infinity);
    if (draft.kind === "claim" || hasLapsed) await this.#refuseGap();
    await replica.room();
    this.ended.throwIfAborted();
    const frame: LogFrame = {
      ...draft,
      number: this.mark.number + 1,
      id: requests.ports.random.uuid(),
      before: this.mark.id,
      writer,
      time: requests.clock.wallMs(),
    };
    const name = numberedName(framePrefix, frame.number);
    const bytes = encodeLogFrame(frame);
    const signal = this.ended;
    let isSent = false;
    try {
      return await requests.repeated("create", name, { signal }, async () => {
        const created = await requests.create(name, bytes, signal);
        isSent = true;
        if (created.made) return this.#made(frame, bytes.length, created.at);
        const { at, blob } = await requests.get(name, undefined, { signal, attempts: 1 });
        this.refuseUntrusted(at);
        if (blob === undefined) throw requests.notMade(name, created);
        return this.#learn(blob, frame);
      });
    } catch (error) {
      if (!isSent) throw error;
      const reason = error instanceof Error ? error.message : String(error);
      const cause = this.end(new StoreFailure("outdated", reason, { cause: error }));
      throw new OutcomeUnknown(cause.message, { cause });
    }
  }

  /**
   * Undefined if this node may read and append: the log has no owner, or the store showed that the
   * owner has been silent for more than its lease time.
   */
  owned(): LogOwned | undefined {
    const { owner, number } = this.mark;
    if (owner === undefined) return undefined;
    const silentMs = this.#endAt - this.#written;
    if (silentMs > owner.leaseMs) return undefined;
    const freeInMs = owner.leaseMs - Math.max(0, silentMs);
    return new LogOwned(this.label, owner, { freeInMs, frame: number });
  }

  status(): LogStatus {
    const { number, owner } = this.mark;
    return {
      frame: number,
      checkpoint: this.checkpoint.number,
      owner,
      ownedUntilMs: owner && this.#written + owner.leaseMs,
      behindMs: Math.round(this.sinceEndMs()),
    };
  }

  /** @throws StoreFailure "outdated" if clean-up may have passed what the answer is about */
  refuseUntrusted(at: number): void {
    this.ended.throwIfAborted();
    if (at - this.#trustedAt < this.node.requests.ports.times.trustMs) return;
    const detail = "this process has not read the log for too long to continue it";
    throw this.end(new StoreFailure("outdated", `${this.label}: ${detail}`));
  }

  /** The error for an object that has to be there. */
  lost(name: string): StoreFailure {
    const why =
      "this is an incomplete copy of a store, or something other than lockd deletes objects " +
      "here, perhaps a lifecycle rule";
    const place = this.node.requests.place(name);
    return new StoreFailure("corrupt", `${place} is missing or was replaced: ${why}`);
  }

  async #look(attempts: number): Promise<FirstAnswers> {
    const mustList = this.sinceEndMs() > unlistedMsMax;
    const listing = mustList ? this.#listed(attempts) : 0;
    const [frames, listed] = await Promise.all([this.#ask(1, attempts), listing]);
    return { frames, listed };
  }

  /** A frame that is written into a gap would start a second history. */
  async #refuseGap(): Promise<void> {
    if ((await this.#listed(Infinity)) > this.mark.number) await this.#passedOver();
  }

  #listed(attempts: number): Promise<number> {
    return highestFrame(this.node.requests, this.mark.number, { attempts, signal: this.ended });
  }

  async #ask(count: number, attempts: number): Promise<Got[]> {
    await this.node.replica.room();
    return askFrames(
      this.node.requests,
      { from: this.mark.number + 1, count, attempts },
      this.ended,
    );
  }

  /** The next frame, when a later one was found: it was created meanwhile, or it is lost. */
  async #passedOver(): Promise<Blob> {
    const name = numberedName(framePrefix, this.mark.number + 1);
    const { at, blob } = await this.node.requests.get(name, undefined, { signal: this.ended });
    this.refuseUntrusted(at);
    if (blob === undefined) throw this.end(this.lost(name));
    return blob;
  }

  #made(frame: LogFrame, size: number, at: number): true {
    this.refuseUntrusted(at);
    this.#take(frame, size, at);
    this.#sawEnd(at);
    return true;
  }

  /** True if it is `sent`. Only the id tells: the same writer may have sent another one before. */
  #learn(blob: Blob, sent?: LogFrame): boolean {
    const frame = this.#decode(blob, this.mark.number + 1);
    if (!continues(this.mark, frame)) {
      const place = this.node.requests.place(numberedName(framePrefix, this.mark.number + 1));
      const why = "the store was set back while in use, or holds parts of two stores";
      const detail = `${place} does not continue the frame before it: ${why}`;
      throw this.end(new StoreFailure("corrupt", detail));
    }
    const isOwn = frame.id === sent?.id;
    if (!isOwn) this.onOthers?.(frame);
    this.#take(frame, blob.size, blob.written);
    return isOwn;
  }

  #take(frame: LogFrame, size: number, written: number): void {
    this.node.replica.take(frame.entries, markAfter(this.mark, frame, size));
    this.#written = written;
    this.node.requests.clock.passed(frame.time, 0);
  }

  /** Not for a frame that was read on the way: the number after it may be gone already. */
  #sawEnd(at: number): void {
    const { clock } = this.node.requests;
    this.#trustedAt = Math.max(this.#trustedAt, at);
    this.#endAt = at;
    this.#endUpMs = clock.upMs();
    clock.passed(this.mark.time, at - this.#written);
  }

  #decode({ bytes }: Blob, number: number): LogFrame {
    return decodeLogFrame(bytes, this.node.requests.place(numberedName(framePrefix, number)));
  }
}

/** The highest number that a listing of the frames shows, and at least `after`. */
export async function highestFrame(
  requests: LogRequests,
  after: number,
  patience: Patience,
): Promise<number> {
  let highest = after;
  const pages = requests.pages(framePrefix, patience, numberedName(framePrefix, after));
  for await (const { blobs } of pages) {
    for (const { name } of blobs) highest = Math.max(highest, numberOfName(framePrefix, name) ?? 0);
  }
  return highest;
}

/**
 * True if this store holds the frame that a server says it has just written. A copy of a store
 * names the same owner as the original, and lacks that frame. @throws StoreFailure
 */
export async function hasFrame(
  requests: LogRequests,
  { number, writer }: Pick<LogFrame, "number" | "writer">,
  signal?: AbortSignal,
): Promise<boolean> {
  const name = numberedName(framePrefix, number);
  const { blob } = await requests.get(name, undefined, { signal, attempts: 2, onBusy() {} });
  return blob !== undefined && decodeLogFrame(blob.bytes, requests.place(name)).writer === writer;
}

/** Asks for several numbers at once. */
export function askFrames(
  requests: LogRequests,
  { from, count, ...patience }: { readonly from: number; readonly count: number } & Patience,
  signal?: AbortSignal,
): Promise<Got[]> {
  const ask = (_: unknown, at: number): Promise<Got> =>
    requests.get(numberedName(framePrefix, from + at), undefined, { ...patience, signal });
  return Promise.all(Array.from({ length: count }, ask));
}
