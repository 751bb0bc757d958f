/**
 * The true history of a log: the first frame that each number ever held. It checks all that can be
 * seen in the bucket. Of the product it uses only the decoders.
 */

import {
  decodeCheckpointBlocks,
  decodeCheckpointHead,
} from "../../../src/features/shared-log/storage/log/checkpoint.ts";
import {
  decodeLogFrame,
  type LogFrame,
  type LogPosition,
} from "../../../src/features/shared-log/storage/log/log-frame.ts";
import type { JournalEntry } from "../../../src/storage/common/entry-frame.ts";
import type { Bucket, BucketObject } from "./bucket.ts";

export type Violate = (property: string, text: string) => void;

export interface TrueFrame extends LogFrame {
  /** Virtual time at which it landed. */
  readonly landedMs: number;
  /** The writer that owns the log after it. */
  readonly owner: string | undefined;
  /** The sequence of the last entry so far. */
  readonly seq: number;
}

export class LogTruth {
  /** Frame `n` is at `n - 1`. */
  readonly frames: TrueFrame[] = [];
  /** Frames that were created under a number which garbage collection had freed. */
  ghosts = 0;
  checkpoints = 0;
  onFrame: ((frame: TrueFrame) => void) | undefined;
  readonly #violate: Violate;

  constructor(bucket: Bucket, violate: Violate) {
    this.#violate = violate;
    bucket.watchers.push({ created: (object) => this.#created(object), deleted: () => {} });
  }

  /** A replica of frames that the store has lost is not checked. */
  checkReplica(who: string, { number, id }: LogPosition, entries: readonly JournalEntry[]): void {
    if (this.frames[number - 1]?.id !== id) return;
    const records = this.#recordsAfter(number);
    const isEqual = entries.every((entry) => isSame(entry, records.get(entry.name)));
    if (isEqual && entries.length === records.size) return;
    this.#violate("L11 replicas", `the replica of ${who} differs from the log up to ${number}`);
  }

  #recordsAfter(number: number): Map<string, JournalEntry> {
    const records = new Map<string, JournalEntry>();
    for (const { entries } of this.frames.slice(0, number)) {
      for (const entry of entries) {
        if (entry.bytes === undefined) records.delete(entry.name);
        else records.set(entry.name, entry);
      }
    }
    return records;
  }

  #created(object: BucketObject): void {
    const [folder, digits] = object.name.split("/");
    const number = Number(digits);
    if (folder === "checkpoint") void this.#checkCheckpoint(number, object);
    if (folder !== "log") return;
    if (number <= this.frames.length) this.ghosts += 1;
    else if (number === this.frames.length + 1) this.#append(object);
    else this.#violate("L01 one history", `${object.name} leaves a gap`);
  }

  #append({ name, bytes, sinceMs }: BucketObject): void {
    const frame = decodeLogFrame(bytes, name);
    const last = this.frames.at(-1);
    const seq = last?.seq ?? 0;
    if (frame.before !== (last?.id ?? "")) {
      this.#violate("L01 one history", `${name} stands on a frame that does not count`);
    }
    if (frame.entries.some((entry, at) => entry.seq !== seq + at + 1)) {
      this.#violate("L01 one history", `${name} does not continue sequence ${seq}`);
    }
    if (frame.time < (last?.time ?? 0)) this.#violate("L08 time", `${name} goes back in time`);
    const keeps = frame.kind === "plans" && frame.writer === last?.owner;
    const owner = frame.kind === "claim" || keeps ? frame.writer : undefined;
    const landed = { ...frame, landedMs: sinceMs, owner, seq: seq + frame.entries.length };
    this.frames.push(landed);
    this.onFrame?.(landed);
  }

  async #checkCheckpoint(number: number, { name, bytes }: BucketObject): Promise<void> {
    this.checkpoints += 1;
    const frame = this.frames[number - 1];
    const records = this.#recordsAfter(number);
    const { position, end } = decodeCheckpointHead(bytes, name);
    let isEqual = position.id === frame?.id && position.seq === frame.seq;
    isEqual &&= position.owner?.writer === frame?.owner;
    async function* rest(): AsyncGenerator<Uint8Array> {
      yield bytes.subarray(end);
    }
    for await (const block of decodeCheckpointBlocks(rest(), name)) {
      for (const entry of block) {
        isEqual &&= isSame(entry, records.get(entry.name));
        records.delete(entry.name);
      }
    }
    if (!isEqual || records.size > 0) {
      this.#violate("L06 checkpoints", `${name} differs from the log up to there`);
    }
  }
}

function isSame(one: JournalEntry, other: JournalEntry | undefined): boolean {
  if (one.bytes === undefined || other?.bytes === undefined) return false;
  return one.seq === other.seq && Buffer.compare(one.bytes, other.bytes) === 0;
}
