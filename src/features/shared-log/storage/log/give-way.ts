/**
 * Keeps fast writers from starving a slow one. A writer that always wins the race for the next
 * frame sees nothing of those that lose. So a writer that keeps losing creates an object that says
 * since when, and the writers of a busy log look for it. They pause until it is gone, unless they
 * have waited longer themselves.
 *
 * The object is only a hint. Any request about it may fail or land late, which costs only time.
 */
import type { LogRequests } from "./log-requests.ts";

const hintName = "turn-wanted";

/** A writer asks after it has lost for this long, and looks for the hint at most this often. */
const lookEveryMs = 1_000;

/** A slower log leaves every writer time between its frames. */
const busyFramesPerSecondMin = 2;

/** One pause lets all others notice the hint, and then lasts for some round trips of the asker. */
const pauseMsMax = 2_500;
const pausedLookEveryMs = 200;

/** An older hint may be that of a dead writer. One that still waits creates it again. */
const hintMsMax = 5_000;

export class GiveWay {
  readonly #requests: LogRequests;
  readonly #signal: AbortSignal;
  /** By the log's clock. Undefined unless the last append has lost its race. */
  #losingSince: number | undefined;
  #isAsking = false;
  #looked: { readonly ms: number; readonly frame: number } | undefined;
  #pausedUntilMs = 0;
  /** The requests about the hint run in the background, one after the other. */
  #requesting = Promise.resolve();

  constructor(requests: LogRequests, signal: AbortSignal) {
    this.#requests = requests;
    this.#signal = signal;
  }

  /** True while the hint asks others to give way to this writer. */
  get isAsking(): boolean {
    return this.#isAsking;
  }

  /** For how long this writer has lost every race. */
  get losingMs(): number {
    return this.#losingSince === undefined ? 0 : this.#requests.clock.wallMs() - this.#losingSince;
  }

  /** @param frame the log's last frame */
  noteWin(frame: number): void {
    this.stopLosing();
    this.#lookIfDue(frame);
  }

  /** @param tookMs the time of the lost race */
  noteLoss(frame: number, tookMs: number): void {
    this.#losingSince ??= Math.round(this.#requests.clock.wallMs() - tookMs);
    this.#lookIfDue(frame);
  }

  /** To be called when the batches that have lost need no frame any more. */
  stopLosing(): void {
    if (this.#losingSince === undefined) return;
    this.#losingSince = undefined;
    this.#inBackground(async () => {
      if (!this.#isAsking) return;
      this.#isAsking = false;
      await this.#delete();
    });
  }

  /** Awaited before an append. Undefined if nobody is to go first. @throws the signal's reason */
  pause(): Promise<void> | undefined {
    return this.#requests.clock.monotonicMs() < this.#pausedUntilMs ? this.#pause() : undefined;
  }

  /** Resolves when no request about the hint is in flight. */
  idle(): Promise<void> {
    return this.#requesting;
  }

  async #pause(): Promise<void> {
    const { clock, ports } = this.#requests;
    while (clock.monotonicMs() < this.#pausedUntilMs) {
      this.#inBackground(() => this.#look({ isPaused: true }));
      await ports.pause(pausedLookEveryMs, this.#signal);
    }
  }

  #lookIfDue(frame: number): void {
    const ms = this.#requests.clock.monotonicMs();
    this.#looked ??= { ms, frame };
    const sinceMs = ms - Math.max(this.#looked.ms, this.#pausedUntilMs);
    if (sinceMs < lookEveryMs) return;
    const isBusy = frame - this.#looked.frame >= (busyFramesPerSecondMin * sinceMs) / 1000;
    this.#looked = { ms, frame };
    if (isBusy || this.losingMs > 0) this.#inBackground(() => this.#look({ isPaused: false }));
  }

  async #look({ isPaused }: { readonly isPaused: boolean }): Promise<void> {
    const { clock } = this.#requests;
    if (isPaused && clock.monotonicMs() >= this.#pausedUntilMs) return;
    const { at, blob } = await this.#requests.ports.blobs.get(hintName, undefined, this.#signal);
    const isCurrent = blob !== undefined && at - blob.written <= hintMsMax;
    const askedSince = isCurrent ? Number(blob.bytes.toString()) : Number.NaN;
    const ownSince = this.#losingSince;
    this.#isAsking = askedSince === ownSince;
    if (askedSince < (ownSince ?? Infinity)) {
      if (!isPaused) this.#pausedUntilMs = clock.monotonicMs() + pauseMsMax;
      return;
    }
    this.#pausedUntilMs = Math.min(this.#pausedUntilMs, clock.monotonicMs());
    if (this.#isAsking || this.losingMs < lookEveryMs) return;
    if (blob !== undefined) await this.#delete();
    const body = Buffer.from(String(ownSince));
    this.#isAsking = (await this.#requests.create(hintName, body, this.#signal)).made;
  }

  #delete(): Promise<void> {
    return this.#requests.ports.blobs.delete([hintName], this.#signal);
  }

  #inBackground(request: () => Promise<void>): void {
    this.#requesting = this.#requesting.then(request).catch(() => {});
  }
}
