/**
 * A frame of the shared log, and the log position that results from it. Both are stored as JSON, so
 * their field names are part of the format.
 */
import type { LogClaim, LogOwner } from "../../../../ports/shared-log.ts";
import { type JournalEntry, malformedError } from "../../../../storage/common/entry-frame.ts";
import {
  decodeLogObject,
  encodeLogObject,
  hasShape,
  isAmount,
  isText,
  newerFormatError,
  type Shape,
} from "./log-objects.ts";

const frameMagic = "LKFRAME";
const kinds = ["found", "plans", "claim", "release"] as const;

/** What a frame weighs beyond its bytes: reading it costs a request. */
export const frameWeight = 32 * 1024;

/** The same on a service that returns many frames for one request. */
export const batchedFrameWeight = 1024;

/** What a writer wants to append. */
export interface FrameDraft {
  /**
   * `found` creates the store. `plans` carries write batches; without entries it only renews an
   * owner's lease. `claim` and `release` begin and end an ownership.
   */
  readonly kind: (typeof kinds)[number];
  /** Their sequence numbers continue those of the log, without a gap. */
  readonly entries: readonly JournalEntry[];
  readonly claim?: LogClaim | undefined;
  /** The store's encryption metadata from this frame on. */
  readonly keyNote?: string | undefined;
}

export interface LogFrame extends FrameDraft {
  readonly number: number;
  readonly id: string;
  /** The id of the frame before it. */
  readonly before: string;
  readonly writer: string;
  readonly time: number;
}

/** The state of the log after one frame, apart from the records. Every node computes the same. */
export interface LogPosition {
  readonly number: number;
  readonly id: string;
  readonly time: number;
  /** Sequence number of the last entry. */
  readonly seq: number;
  /** What it would cost to read all frames so far, in bytes. */
  readonly weight: number;
  /** The id of frame 1. */
  readonly storeId: string;
  /** The encryption metadata; undefined for a plaintext store. */
  readonly keyNote?: string | undefined;
  readonly owner?: LogOwner | undefined;
}

export const beforeFirstFrame: LogPosition = {
  number: 0,
  id: "",
  time: 0,
  seq: 0,
  weight: 0,
  storeId: "",
};

const isTexts = (value: unknown): boolean => Array.isArray(value) && value.every(isText);

const claimShape: Shape<LogClaim> = {
  node: isText,
  endpoints: isTexts,
  leaseMs: isAmount,
  cas: (cas) => cas === undefined || isTexts(cas),
  listener: (listener) => listener === undefined || isText(listener),
};

const commonShape = {
  number: isAmount,
  id: isText,
  time: isAmount,
  keyNote: (metadata: unknown) => metadata === undefined || isText(metadata),
};

const frameShape: Shape<Omit<LogFrame, "entries">> = {
  ...commonShape,
  kind: isText,
  before: isText,
  writer: isText,
  claim: (claim) => claim === undefined || hasShape(claim, claimShape),
};

export const positionShape: Shape<LogPosition> = {
  ...commonShape,
  seq: isAmount,
  weight: isAmount,
  storeId: isText,
  owner: (owner) =>
    owner === undefined || hasShape<LogOwner>(owner, { ...claimShape, writer: isText }),
};

export function encodeLogFrame({ entries, ...head }: LogFrame): Buffer {
  return encodeLogObject(frameMagic, head, entries);
}

/** @param label names the object in errors @throws StoreFailure "corrupt" */
export function decodeLogFrame(bytes: Buffer, label: string): LogFrame {
  const { head, entries } = decodeLogObject(frameMagic, bytes, label);
  if (!hasShape(head, frameShape)) throw malformedError(label);
  if (!kinds.includes(head.kind)) throw newerFormatError(label, `the kind ${head.kind}`);
  return { ...head, entries };
}

/** False for a frame of another log, as in a bucket that was mixed up or half replicated. */
export function continues(position: LogPosition, { number, before, entries }: LogFrame): boolean {
  const isInSequence = entries.every(({ seq }, at) => seq === position.seq + at + 1);
  return number === position.number + 1 && before === position.id && isInSequence;
}

/** @param size bytes of the frame's object */
export function positionAfter(position: LogPosition, frame: LogFrame, size: number): LogPosition {
  return {
    number: frame.number,
    id: frame.id,
    time: frame.time,
    seq: position.seq + frame.entries.length,
    weight: position.weight + frameWeight + size,
    storeId: position.storeId || frame.id,
    keyNote: frame.keyNote ?? position.keyNote,
    owner: ownerAfter(position.owner, frame),
  };
}

/** The cost of reading all frames so far. The stored weight is the same on every service. */
export function weightOf({ weight, number }: LogPosition, readsInBatches: boolean): number {
  return readsInBatches ? weight - number * (frameWeight - batchedFrameWeight) : weight;
}

/** The owner is the writer of the last claim, until its release or any frame of another writer. */
function ownerAfter(owner: LogOwner | undefined, frame: LogFrame): LogOwner | undefined {
  const { kind, claim, writer } = frame;
  if (kind === "claim" && claim !== undefined) return { ...claim, writer };
  return kind === "release" || writer !== owner?.writer ? undefined : owner;
}
