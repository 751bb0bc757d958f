/** The steps of the store's batch that the writes of a change become. */
import {
  type BatchStep,
  batchBytesMax,
  batchStepsMax,
  type NamedPrecondition,
  type Precondition,
  recordBytesMax,
  type VersionTag,
} from "../../ports/store.ts";
import type { Write } from "./decision.ts";
import type { CacheEntry, Ref, StoredRecord } from "./record-kind.ts";

const absent: Precondition = { kind: "absent" };
const any: Precondition = { kind: "any" };

/** True if the batch must be written even when space is short. */
export function isExempt(writes: readonly Write[]): boolean {
  return writes.some(
    ({ ref, next, withoutRead }) =>
      next === undefined && withoutRead === undefined && ref.kind.growth?.deletionExempts === true,
  );
}

/** What the steps of one batch share. */
interface Batch {
  readonly writeId: string;
  /** False if the batch is exempt. */
  readonly mayAdd: boolean;
  /** True if it has data that the change can do without. No batch is exempt then. */
  readonly claimsRoom: boolean;
  readonly dependsOn: NamedPrecondition | undefined;
}

export function stepOf(
  { next, withoutRead }: Write,
  entry: CacheEntry<unknown>,
  { writeId, mayAdd, claimsRoom, dependsOn }: Batch,
): BatchStep {
  const { kind, name, tag } = entry;
  const when =
    withoutRead === undefined ? unchangedSince(tag) : withoutRead === "any" ? any : absent;
  if (next === undefined) return { kind: "delete", name, when, dependsOn };
  const bytes = kind.codec.encode(next, writeId);
  const own = mayAdd ? kind.growth?.additionOf?.(entry.value, next, name) : undefined;
  const adds = claimsRoom ? "data" : own;
  return { kind: "put", name, bytes, when, adds, dependsOn };
}

export function unchangedSince(tag: VersionTag | undefined): Precondition {
  return tag === undefined ? absent : { kind: "tag", tag };
}

/** True if the record still has the version that the step was based on. */
export function isUntouched(
  { kind }: Ref<unknown>,
  { tag }: StoredRecord<unknown>,
  step?: BatchStep,
): boolean {
  if (step?.when.kind === "tag") return step.when.tag === tag;
  return (
    step?.kind === "put" && step.when.kind === "absent" && tag === undefined && kind.isPermanent
  );
}

export function isWithinBounds(steps: readonly BatchStep[], stepsMax = batchStepsMax): boolean {
  let bytes = 0;
  for (const step of steps) if (step.kind === "put") bytes += step.bytes.length;
  return steps.length <= stepsMax && bytes <= (steps.length > 1 ? batchBytesMax : recordBytesMax);
}
