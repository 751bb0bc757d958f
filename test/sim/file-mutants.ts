/** Seeded bugs of attachments. */

import { type KeyRecord, referencedObjects } from "../../src/engine/keys/key-record.ts";
import { decodeRecord, encodeRecord } from "../../src/engine/keys/record-codec.ts";
import type { Store, WriteBatch } from "../../src/ports/store.ts";
import type { Mutant } from "./mutant.ts";
import { withApply } from "./with-apply.ts";

interface Change {
  readonly name: string;
  readonly before: KeyRecord;
  readonly after: KeyRecord;
  readonly writeId: string;
}

/**
 * The change that a write batch makes to an existing record; undefined if it creates the record.
 */
async function changeOf(store: Store, batch: WriteBatch): Promise<Change | undefined> {
  const step = batch[0];
  if (step?.kind !== "put") return undefined;
  const stored = await store.get(step.name);
  if (stored === undefined) return undefined;
  const { record, writeId } = decodeRecord(step.name, step.bytes);
  const before = decodeRecord(step.name, stored.bytes).record;
  return { name: step.name, before, after: record, writeId };
}

/** Deletes dropped objects before writing the record, so a failed write loses them. */
function deletingEarly(store: Store): Store {
  return withApply(store, async (batch) => {
    const change = await changeOf(store, batch);
    if (change !== undefined) {
      const kept = new Set(referencedObjects(change.after));
      for (const object of referencedObjects(change.before)) {
        if (!kept.has(object)) await store.deleteStream(object);
      }
    }
    return store.apply(batch);
  });
}

/** Writes a commit that ignores staged deletions. */
function forgettingDeletions(store: Store): Store {
  return withApply(store, async (batch) => {
    const change = await changeOf(store, batch);
    const step = batch[0];
    const going = change?.before.staged?.attachments?.deleted ?? [];
    const commits = change !== undefined && change.after.version > change.before.version;
    if (step?.kind !== "put" || !commits || going.length === 0 || change.before.staged?.removed) {
      return store.apply(batch);
    }
    const forgotten = change.before.attachments.filter(({ name }) => going.includes(name));
    const attachments = [...change.after.attachments, ...forgotten];
    const bytes = encodeRecord({ ...change.after, attachments }, change.writeId);
    return store.apply([{ ...step, bytes }]);
  });
}

/** Makes staged attachments publicly visible. */
function showingStaged(store: Store): Store {
  return withApply(store, async (batch) => {
    const change = await changeOf(store, batch);
    const step = batch[0];
    const upserts = change?.after.staged?.attachments?.upserts ?? [];
    if (step?.kind !== "put" || change === undefined || upserts.length === 0) {
      return store.apply(batch);
    }
    const names = new Set(upserts.map(({ name }) => name));
    const others = change.after.attachments.filter(({ name }) => !names.has(name));
    const attachments = [...others, ...upserts];
    const bytes = encodeRecord({ ...change.after, attachments }, change.writeId);
    return store.apply([{ ...step, bytes }]);
  });
}

export const fileMutants: readonly Mutant[] = [
  {
    name: "payload deleted too early",
    bug: "payloads are deleted before the record that drops them is durable",
    store: deletingEarly,
  },
  {
    name: "forgotten deletion",
    bug: "a commit keeps the attachments that were staged to go",
    store: forgettingDeletions,
  },
  {
    name: "staged attachment shown",
    bug: "an upload is in the committed list before its commit",
    store: showingStaged,
  },
];
