/**
 * Protects a handle on a service that fails over to replicas (see `Blobs.confirm`). Such a service
 * may show a frame that no replica has yet, and may lose its newest objects at any moment. Other
 * processes may then write other frames under the same numbers. So each request names the frame
 * that it builds on, by number and id.
 *
 * The fencing tokens of lost frames must not be issued again. But a process that notices the loss
 * may be unable to raise them: it may only read, be a standby, or crash. So it leaves a marker in
 * the store. The marker stops the frames of all engines, and the next one to open raises the tokens
 * and deletes it.
 */
import { StoreFailure } from "../../../../ports/store.ts";
import type { Condition } from "../blobs/blobs.ts";
import { resolutionMs } from "./log-clock.ts";
import type { LogPosition } from "./log-frame.ts";
import { framePrefix, numberedName } from "./log-objects.ts";
import type { LogRequests } from "./log-requests.ts";

const markerName = "lost-frames";

type KnownFrame = Pick<LogPosition, "number" | "id">;

/** Holds while the store has this very frame, and with it the history that led to it. */
export function stillHas({ number, id }: KnownFrame): Condition {
  return number === 0 ? {} : { same: { name: numberedName(framePrefix, number), contains: id } };
}

export class FailoverChecks {
  lastOwnFrame = 0;
  readonly #requests: LogRequests;
  readonly #signal: AbortSignal;
  /** Parts of bodies that were uploaded for a frame that is not committed yet. */
  readonly #parts = new Set<string>();
  #stopsAtMarker = false;
  /** The last frame that is known to be durable. */
  #durable = 0;
  #confirming: { readonly number: number; readonly result: Promise<boolean> } | undefined;

  constructor(requests: LogRequests, signal: AbortSignal) {
    this.#requests = requests;
    this.#signal = signal;
  }

  /** False for a service that never fails over. */
  get isActive(): boolean {
    return this.#requests.ports.blobs.confirm !== undefined;
  }

  /** The next frame will refer to these parts, so it must not be written without them. */
  noteUploaded(names: readonly string[]): void {
    for (const name of names) this.#parts.add(name);
  }

  conditionAfter(last: KnownFrame): Condition {
    const absent = this.#stopsAtMarker ? markerName : undefined;
    return { ...stillHas(last), present: [...this.#parts], absent };
  }

  /** To be called when a frame that was written under this condition is durable. */
  noteCommitted({ number }: KnownFrame, { present = [] }: Condition): void {
    this.lastOwnFrame = this.#durable = number;
    for (const name of present) this.#parts.delete(name);
  }

  /**
   * Resolves with true when the frame is durable, and with false if it is lost. Undefined if it is
   * known to be durable. @throws StoreFailure, as a rejection
   */
  confirm(frame: KnownFrame): Promise<boolean> | undefined {
    const { number } = frame;
    if (!this.isActive || number <= this.#durable) return undefined;
    if (this.#confirming?.number !== number) {
      const result = this.#confirm(frame).finally(() => {
        if (this.#confirming?.result === result) this.#confirming = undefined;
      });
      this.#confirming = { number, result };
    }
    return this.#confirming.result;
  }

  /** @throws StoreFailure */
  async markLoss({ number }: KnownFrame): Promise<void> {
    const body = Buffer.from(numberedName(framePrefix, number));
    await this.#requests.ensure(markerName, body, this.#signal).catch(unlessReadOnly);
  }

  /** As `SharedLog.afterLoss`. @param lastWriteMs the time in the last frame */
  async afterLoss(lastWriteMs: number, recover: (ageMs: number) => Promise<void>): Promise<void> {
    if (!this.isActive) return;
    const signal = this.#signal;
    const { at, blob } = await this.#requests.get(markerName, undefined, { signal });
    if (blob !== undefined) {
      // The frame's writer may have had a clock that is ahead of the store's.
      await recover(Math.max(0, at + resolutionMs - lastWriteMs))
        .then(() => this.#requests.delete([markerName], signal))
        .catch(unlessReadOnly);
    }
    this.#stopsAtMarker = true;
  }

  async #confirm(frame: KnownFrame): Promise<boolean> {
    const requests = this.#requests;
    const signal = this.#signal;
    const name = numberedName(framePrefix, frame.number);
    const attempt = (): Promise<boolean> => requests.confirm(stillHas(frame), signal);
    const isThere = await requests.withRetries("confirm", name, { signal }, attempt);
    if (isThere) this.#durable = Math.max(this.#durable, frame.number);
    return isThere;
  }
}

/** A process that may not write issues no tokens, and may go on reading. */
function unlessReadOnly(error: unknown): void {
  if (!(error instanceof StoreFailure) || error.kind !== "read_only") throw error;
}
