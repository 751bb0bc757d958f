/** The seeded bugs of joint transactions over keys, attachments and messages. */

import { type KeyRecord, recordPrefix } from "../../../src/engine/keys/key-record.ts";
import { decodeRecord, encodeRecord } from "../../../src/engine/keys/record-codec.ts";
import { MessageParticipants } from "../../../src/engine/queues/message-participants.ts";
import { ParticipantApplier } from "../../../src/engine/transactions/apply/participant-applier.ts";
import type { BatchStep, Store, WriteBatch } from "../../../src/ports/store.ts";
import type { Mutant } from "../mutant.ts";
import { replaced } from "../replaced.ts";
import { withApply } from "../with-apply.ts";

type PutStep = Extract<BatchStep, { kind: "put" }>;

function isRecord(step: BatchStep): step is PutStep {
  return step.kind === "put" && step.name.startsWith(recordPrefix);
}

/** Passes every record of a plan through `other` before it is written. */
function withRecords(
  store: Store,
  other: (next: KeyRecord, before: KeyRecord) => KeyRecord,
): Store {
  const changed = async (step: BatchStep): Promise<BatchStep> => {
    if (!isRecord(step)) return step;
    const stored = await store.get(step.name);
    if (stored === undefined) return step;
    const { record, writeId } = decodeRecord(step.name, step.bytes);
    const next = other(record, decodeRecord(step.name, stored.bytes).record);
    return { ...step, bytes: encodeRecord(next, writeId) };
  };
  return withApply(store, async (batch: WriteBatch) => {
    const steps: BatchStep[] = [];
    for (const step of batch) steps.push(await changed(step));
    return store.apply(steps);
  });
}

/** Commits staged attachments at once. */
function promotedEarly(next: KeyRecord): KeyRecord {
  const upserts = next.staged?.attachments?.upserts ?? [];
  if (upserts.length === 0) return next;
  const names = new Set(upserts.map(({ name }) => name));
  const others = next.attachments.filter(({ name }) => !names.has(name));
  return { ...next, attachments: [...others, ...upserts] };
}

/** A commit that ignores staged deletions. */
function deletionsForgotten(next: KeyRecord, before: KeyRecord): KeyRecord {
  const going = before.staged?.attachments?.deleted ?? [];
  if (next.version === before.version || going.length === 0) return next;
  const forgotten = before.attachments.filter(({ name }) => going.includes(name));
  return { ...next, attachments: [...next.attachments, ...forgotten] };
}

function isMessage({ key }: { readonly key: string }): boolean {
  return key.includes("/msg/");
}

function isNoMessage(participant: { readonly key: string }): boolean {
  return !isMessage(participant);
}

export const bankMutants: readonly Mutant[] = [
  {
    name: "attachment promoted before the decision",
    bug: "an upload stands in the committed list while its transaction is still open",
    store: (store) => withRecords(store, promotedEarly),
  },
  {
    name: "deletion forgotten by the commit",
    bug: "a commit of several keys keeps attachments that were staged to go",
    store: (store) => withRecords(store, deletionsForgotten),
  },
  {
    name: "ack applied on rollback",
    bug: "a message is settled whichever way its transaction was decided",
    install: () =>
      replaced(
        MessageParticipants.prototype,
        "applyOutcome",
        (original) =>
          function (this: MessageParticipants, view, participant, decided) {
            const state = isMessage(participant) ? ("commit" as const) : decided.state;
            return original.call(this, view, participant, { ...decided, state });
          },
      ),
  },
  {
    name: "message forgotten by the commit",
    bug: "a commit is applied to its keys but not to its messages",
    install: () =>
      replaced(
        ParticipantApplier.prototype,
        "writes",
        (original) =>
          function (this: ParticipantApplier, view, decided, participants) {
            return original.call(this, view, decided, participants.filter(isNoMessage));
          },
      ),
  },
];

/** Shows only after a crash at one particular step, which `test/sim/crash` provides. */
export const recoveryMutant: Mutant = {
  name: "recovery skips the message",
  bug: "recovery after a crash assumes that the messages are settled",
  install: () =>
    replaced(
      ParticipantApplier.prototype,
      "apply",
      (original) =>
        async function (this: ParticipantApplier, decided, participants, trigger) {
          const isRecovery = trigger !== "client";
          const some = isRecovery ? participants.filter(isNoMessage) : participants;
          const report = await original.call(this, decided, some, trigger);
          return isRecovery ? { ...report, done: [...participants] } : report;
        },
    ),
};
