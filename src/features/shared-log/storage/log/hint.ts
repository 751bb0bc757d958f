/**
 * An object beside the log by which one writer asks the others to pause. It holds the time since
 * which that writer is due. The others pause until it is gone, unless they have been due for
 * longer: then they replace it. Any request about it may fail or land late, which costs only time.
 */
import type { LogRequests } from "./log-requests.ts";

/** One pause lets all others notice the hint, and then lasts for some round trips of the asker. */
const pauseMsMax = 4_000;
/** After a pause that has reached its limit, the writer goes on for this long regardless. */
const unpausedMs = 1_000;

/** An older hint may be that of a dead writer. One that still waits creates it again. */
export const hintMsMax = 4_000;

export interface HintOptions {
  readonly name: string;
  readonly requests: LogRequests;
  readonly signal: AbortSignal;
  /** By the log's clock: from when this writer may ask. Infinity if it has no reason to. */
  readonly dueAt: () => number;
  /** Called with the time that a read has taken. */
  readonly onTrip: (ms: number) => void;
}

export class Hint {
  /** True while the object asks others to give way to this writer. */
  isAsking = false;
  readonly #options: HintOptions;
  #isLooking = false;
  #pausedUntilMs = -Infinity;
  /** The requests run in the background, one after the other. */
  #requesting = Promise.resolve();

  constructor(options: HintOptions) {
    this.#options = options;
  }

  /** True while another writer is to go first. */
  get isPaused(): boolean {
    return this.#options.requests.clock.monotonicMs() < this.#pausedUntilMs;
  }

  /** False during a pause, and in the time after one that has reached its limit. */
  get mayPause(): boolean {
    return this.#options.requests.clock.monotonicMs() >= this.#pausedUntilMs + unpausedMs;
  }

  /** Reads the object in the background, and then obeys it or asks. */
  look(): void {
    if (this.#isLooking) return;
    this.#isLooking = true;
    this.#inBackground(() => this.#obeyOrAsk().finally(() => (this.#isLooking = false)));
  }

  /** Deletes the object in the background, if it is this writer's. */
  withdraw(afterMs = 0): void {
    this.#inBackground(async () => {
      if (!this.isAsking) return;
      if (afterMs > 0) await this.#options.requests.ports.pause(afterMs);
      await this.#delete().finally(() => (this.isAsking = false));
    });
  }

  /** Resolves when no request is in flight. */
  idle(): Promise<void> {
    return this.#requesting;
  }

  async #obeyOrAsk(): Promise<void> {
    const { name, requests, signal } = this.#options;
    const { clock, ports } = requests;
    const sentMs = clock.monotonicMs();
    const { at, blob } = await ports.blobs.get(name, undefined, signal);
    const nowMs = clock.monotonicMs();
    this.#options.onTrip(nowMs - sentMs);
    const isCurrent = blob !== undefined && Math.abs(at - blob.written) <= hintMsMax;
    const askedSince = isCurrent ? Number(blob.bytes.toString()) : Number.NaN;
    const dueAt = this.#options.dueAt();
    // A hint of this writer that it no longer needs is about to be deleted.
    if (this.isAsking && dueAt === Infinity) return;
    this.isAsking = askedSince === dueAt;
    if (askedSince < dueAt) {
      if (this.mayPause) this.#pausedUntilMs = nowMs + pauseMsMax;
      return;
    }
    this.#pausedUntilMs = -Infinity;
    if (this.isAsking || clock.wallMs() < dueAt) return;
    if (blob !== undefined) await this.#delete();
    this.isAsking = (await requests.create(name, Buffer.from(String(dueAt)), signal)).made;
  }

  #delete(): Promise<void> {
    const { name, requests, signal } = this.#options;
    return requests.ports.blobs.delete([name], signal);
  }

  #inBackground(request: () => Promise<void>): void {
    this.#requesting = this.#requesting.then(request).catch(() => {});
  }
}
