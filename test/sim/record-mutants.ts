/**
 * The seeded bugs of the record machine: each breaks one of its rules for determining the outcome
 * of a write.
 */
import { LockdError } from "../../src/api/errors.ts";
import type { Decision, Write } from "../../src/engine/records/decision.ts";
import { Records } from "../../src/engine/records/records.ts";
import { type Store, StoreFailure, type VersionTag } from "../../src/ports/store.ts";
import type { Mutant } from "./mutant.ts";
import { replaced } from "./replaced.ts";
import { withApply } from "./with-apply.ts";

function believing(store: Store): Store {
  return withApply(store, async (batch) => {
    const result = await store.apply(batch);
    if (result.kind !== "unknown") return result;
    const tags = batch.map(({ kind }) => (kind === "put" ? ("guess" as VersionTag) : undefined));
    return { kind: "applied", tags };
  });
}

function givingUp(store: Store): Store {
  return withApply(store, async (batch) => {
    const result = await store.apply(batch);
    if (result.kind !== "unknown") return result;
    throw new StoreFailure("unavailable", "no answer, so surely nothing happened");
  });
}

type Change<Result> = Parameters<typeof Records.prototype.change<Result>>;

/** Passes every write of every change through `other`. */
function writing(other: (write: Write) => Write): () => () => void {
  function changed<Result>(decision: Decision<Result>): Decision<Result> {
    if (decision.kind === "keep" || decision.writes === undefined) return decision;
    return { ...decision, writes: decision.writes.map(other) };
  }
  return () =>
    replaced(
      Records.prototype,
      "change",
      (original) =>
        function <Result>(this: Records, ...[decide, ...rest]: Change<Result>): Promise<Result> {
          const change = original.bind(this) as (...given: Change<Result>) => Promise<Result>;
          return change((view) => changed(decide(view)), ...rest);
        },
    );
}

/** Reports a plain refusal even though an earlier attempt may have taken effect. */
function refusing(): () => void {
  return replaced(
    Records.prototype,
    "change",
    (original) =>
      async function <Result>(this: Records, ...given: Change<Result>): Promise<Result> {
        const change = original.bind(this) as (...as: Change<Result>) => Promise<Result>;
        try {
          return await change(...given);
        } catch (error) {
          const isRefusal = error instanceof LockdError && error.cause instanceof LockdError;
          throw isRefusal && error.outcomeUnknown ? error.cause : error;
        }
      },
  );
}

export const recordMutants: readonly Mutant[] = [
  {
    name: "unknown taken for success",
    bug: "a write that was not answered is assumed to have happened",
    store: believing,
  },
  {
    name: "unknown taken for failure",
    bug: "a write that was not answered is assumed not to have happened",
    store: givingUp,
  },
  {
    name: "somebody else's deletion",
    bug: "a missing record is taken as proof of one's own delete",
    install: writing((write) =>
      write.next === undefined ? { ...write, oursUntilMs: Number.POSITIVE_INFINITY } : write,
    ),
  },
  {
    name: "plan without conditions",
    bug: "a decision is written without checking that the record is unchanged",
    install: writing((write) => ({ withoutRead: "any", ...write })),
  },
  {
    name: "refusal after an open attempt",
    bug: "a call is refused although an earlier attempt of it may have taken effect",
    install: refusing,
  },
];
