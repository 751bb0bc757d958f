/**
 * When a checkpoint is due. Pure. A short interval makes writers upload the whole store for a few
 * small frames, and a long one makes each new process read many frames.
 */
import { batchedFrameWeight, frameWeight, type LogPosition, weightOf } from "./log-frame.ts";

/** The least weight of frames between two checkpoints: 16 small frames, read one by one. */
const intervalMin = 512 * 1024;

/** An owner writes checkpoints this many times less often: commands call it and read no frames. */
const ownerCheckpointFactorDefault = 16;

/** A stopping owner does not wait for a larger checkpoint; its successor's claim makes one due. */
const releaseCheckpointBytesMax = 8 * 1024 * 1024;

/** A process that has written more frames than this is no short command. */
const commandFramesMax = 16;

/** The interval on a database, in checkpoints. Rounded down, it keeps a lock at 6 KB of WAL. */
const batchedSizes = 2.5;

interface CheckpointCosts {
  /** Bytes of the newest checkpoint. */
  readonly size: number;
  /** True if the service returns many frames for one request. */
  readonly readsInBatches: boolean;
  /** How many frames this process has written. */
  readonly ownFrames: number;
  readonly ownerCheckpointFactor?: number | undefined;
}

/**
 * A checkpoint is due whenever the frames have added about twice its size, so the frames after it
 * never cost much more to read than the checkpoint itself. The interval is a power of two and
 * counts from the log's beginning, so a frame that ends a long interval also ends all shorter ones,
 * whichever node writes it. A checkpoint is also due when the owner or the encryption metadata
 * changes, since commands read both from its head.
 */
export function makesCheckpointDue(
  before: LogPosition,
  after: LogPosition,
  costs: CheckpointCosts,
): boolean {
  const { size, readsInBatches, ownerCheckpointFactor = ownerCheckpointFactorDefault } = costs;
  if (before.keyNote !== after.keyNote) return true;
  if (before.owner?.writer !== after.owner?.writer) {
    return after.owner !== undefined || size <= releaseCheckpointBytesMax;
  }
  const least = intervalMin * (after.owner === undefined ? 1 : ownerCheckpointFactor);
  const wanted = Math.max(
    least,
    (readsInBatches ? batchedSizes : 2) * size,
    longRunningWeight(costs),
  );
  const interval = 2 ** Math.round(Math.log2(wanted));
  // A small store keeps its frequent checkpoints, which cost less than its frames.
  const isBatched = readsInBatches && size > (least / frameWeight) * batchedFrameWeight;
  const intervalOf = (position: LogPosition) =>
    Math.floor(weightOf(position, isBatched) / interval);
  return intervalOf(before) < intervalOf(after);
}

/**
 * Where each frame costs a request, a long-running process leaves new processes more of them to
 * read: 128 after a checkpoint of 256 KiB, and 512 after 4 MiB. By this square root, its uploads
 * and their reads share the cost of a growing store.
 */
function longRunningWeight({ size, readsInBatches, ownFrames }: CheckpointCosts): number {
  if (readsInBatches || ownFrames <= commandFramesMax) return 0;
  return (frameWeight * Math.sqrt(size)) / 4;
}
