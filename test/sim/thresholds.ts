/**
 * Limits beyond which the engine takes another path. The data of a simulation never reaches the
 * real ones, so a part of the seeds lowers them.
 */
import { inlinePayloadBytesMax } from "../../src/api/message-batch.ts";
import { batchStepsMax, scanBytesMax } from "../../src/ports/store.ts";
import { Rng } from "./rng.ts";

export interface Thresholds {
  /** A commit with more steps is recorded first, and then applied in several batches. */
  readonly batchStepsMax: number;
  /** A page of a scan ends early at this size, but always includes its first object. */
  readonly scanBytesMax: number;
}

export const realThresholds: Thresholds = { batchStepsMax, scanBytesMax };

/**
 * Half of the seeds have one of `smallBatches`. The engine refuses a larger change that it cannot
 * split, so they must hold at least a join: 3 steps for a key, 5 for a delivery, 6 with its state.
 */
export function thresholdsOf(seed: number, smallBatches: readonly number[]): Thresholds {
  const rng = new Rng(seed, "thresholds");
  return {
    scanBytesMax: rng.chance(0.4) ? rng.pick([1, 1_000, 10_000]) : scanBytesMax,
    batchStepsMax: rng.chance(0.5) ? rng.pick(smallBatches) : batchStepsMax,
  };
}

/**
 * The size to which a state or payload is padded: mostly none, and otherwise the largest that stays
 * in its record, or the smallest that does not.
 */
export function paddedSize(rng: Rng, largeShare: number): number {
  const drawn = rng.fraction();
  if (drawn < largeShare) return inlinePayloadBytesMax + 1;
  return drawn < largeShare + 0.05 ? inlinePayloadBytesMax : 0;
}
