/** Seeded bugs of the retention of keys. */

import { KeyFloors } from "../../../src/engine/keys/key-floors.ts";
import { recordPrefix } from "../../../src/engine/keys/key-record.ts";
import { KeyRepository } from "../../../src/engine/keys/key-repository.ts";
import { KeyRetention } from "../../../src/engine/keys/key-retention.ts";
import { Change } from "../../../src/engine/records/change.ts";
import type { View } from "../../../src/engine/records/decision.ts";
import { tokenJumpMin } from "../../../src/engine/records/store-mark.ts";
import { BulkWriter } from "../../../src/ports/bulk-writer.ts";
import type { Mutant } from "../mutant.ts";
import { replaced } from "../replaced.ts";
import { withApply } from "../with-apply.ts";
import type { FeatureName } from "./features.ts";

interface RetentionMutant extends Mutant {
  readonly on: readonly FeatureName[];
  /** The property that it violates. */
  readonly shows: string;
}

/** The floors are raised as if each deleted record had these counters. */
function raisedBy(counters: object): () => () => void {
  return () =>
    replaced(
      KeyFloors.prototype,
      "raised",
      (original) =>
        function (this: KeyFloors, view, namespace, deleted) {
          const records = deleted.map((record) => ({ ...record, ...counters }));
          return original.call(this, view, namespace, records);
        },
    );
}

function leasesOverlooked(): () => void {
  const undoScan = replaced(
    KeyRetention.prototype,
    "collect",
    (original) =>
      function (this: KeyRetention, name, record) {
        return original.call(this, name, { ...record, lease: undefined });
      },
  );
  const undoDeletion = replaced(
    Change.prototype,
    "readAll",
    (original) =>
      function (this: Change<unknown>, refs) {
        const records = original.call(this, refs);
        const areKeys = refs.every(({ name }) => name.startsWith(recordPrefix));
        return areKeys ? records.map((one) => one && { ...one, lease: undefined }) : records;
      } as typeof original,
  );
  return () => {
    undoScan();
    undoDeletion();
  };
}

export const retentionMutants: readonly RetentionMutant[] = [
  {
    name: "no further precondition",
    bug: "a store ignores what a step depends on",
    on: ["retention"],
    shows: "P02 tokens",
    store: (store) =>
      withApply(store, (batch) =>
        store.apply(batch.map((step) => ({ ...step, dependsOn: undefined }))),
      ),
  },
  {
    name: "floors only read",
    bug: "the write that creates a key has read the floors, but does not depend on them",
    on: ["retention", "several writers"],
    shows: "P02 tokens",
    install: () =>
      replaced(
        KeyFloors.prototype,
        "firstRecord",
        (original) =>
          function (this: KeyFloors, view, name) {
            const assume: View["assume"] = (ref) => view.read({ ...ref, isUnlocked: true });
            return original.call(this, { assume } as View, name);
          },
      ),
  },
  {
    name: "token floor not raised",
    bug: "a deletion raises only the floor of versions",
    on: ["retention"],
    shows: "P02 tokens",
    install: raisedBy({ fencingToken: 0 }),
  },
  {
    name: "version floor not raised",
    bug: "a deletion raises only the floor of tokens",
    on: ["retention"],
    shows: "P02 versions",
    install: raisedBy({ version: 0 }),
  },
  {
    name: "lease overlooked",
    bug: "the retention counts from a key's last write, even if that granted a lease",
    on: ["retention"],
    shows: "P01 holder",
    install: leasesOverlooked,
  },
  {
    name: "restored floor below the backup's tokens",
    bug: "a restore forgets that the old store may have started new keys at any of its tokens",
    on: ["retention", "restore"],
    shows: "P02 tokens",
    install: () =>
      replaced(
        BulkWriter.prototype,
        "add",
        (original) =>
          function (this: BulkWriter, step) {
            if (step.kind !== "put" || step.name !== ".lockd/restored") {
              return original.call(this, step);
            }
            const mark = JSON.parse(Buffer.from(step.bytes).toString());
            const bytes = Buffer.from(JSON.stringify({ ...mark, tokenFloor: tokenJumpMin }));
            return original.call(this, { ...step, bytes });
          },
      ),
  },
  {
    name: "versions go on after a restore",
    bug: "only the tokens jump, so a version of the old store names another state",
    on: ["retention", "restore"],
    shows: "P02 versions",
    install: () =>
      replaced(
        KeyRepository.prototype,
        "put",
        (original) =>
          function (this: KeyRepository, view, name, before, next) {
            const record = { ...next.record, skipped: undefined };
            return original.call(this, view, name, before, { ...next, record });
          },
      ),
  },
];
