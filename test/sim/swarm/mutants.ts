/** Seeded bugs that show only where two features meet. */

import type { KeyRecord } from "../../../src/engine/keys/key-record.ts";
import { KeyRepository } from "../../../src/engine/keys/key-repository.ts";
import { configPrefix } from "../../../src/engine/keys/namespace-settings.ts";
import { StateReplacer } from "../../../src/engine/keys/state/replace-state.ts";
import { EngineQueues } from "../../../src/engine/queues/engine-queues.ts";
import { KeptOutcomes, outcomePrefix } from "../../../src/engine/queues/kept-outcomes.ts";
import {
  dedupePrefix,
  groupPrefix,
  type StoredMessage,
} from "../../../src/engine/queues/message.ts";
import { queueConfigPrefix } from "../../../src/engine/queues/queue-config.ts";
import { QueueRecords } from "../../../src/engine/queues/queue-records.ts";
import { ReadySet } from "../../../src/engine/queues/ready-set.ts";
import { Joining } from "../../../src/engine/transactions/joining.ts";
import { txnPrefix } from "../../../src/engine/transactions/txn-record.ts";
import { kindOf } from "../../../src/features/backup/engine/stored-kinds.ts";
import { EncryptedBodies } from "../../../src/features/encryption/storage/encrypted-bodies.ts";
import type { Mutant } from "../mutant.ts";
import { replaced } from "../replaced.ts";
import { SimStore } from "../sim-store.ts";
import type { FeatureName } from "./features.ts";

export interface SwarmMutant extends Mutant {
  readonly needs: readonly [FeatureName, FeatureName];
}

/** Unlike those below, this one needs a fault instead of a second feature. */
export const repeatUnrecognised: Mutant = {
  name: "repeat of a modify not recognised",
  bug: "a repeated replace gets a new id, so that its function is applied again",
  install: () =>
    replaced(
      StateReplacer.prototype,
      "replace",
      (original) =>
        function (this: StateReplacer, request) {
          const id = request.repeat && !request.leaseId ? `${request.id}-again` : request.id;
          return original.call(this, { ...request, id });
        },
    ),
};

export const lateCommitWins: Mutant = {
  name: "late commit over a later replace",
  bug: "a prepared replace counts from the time at which lockd learns of its commit",
  install: () =>
    replaced(
      QueueRecords.prototype,
      "makeVisible",
      (original) =>
        function (this: QueueRecords, view, at, { txnId, decidedAtMs }) {
          return original.call(this, view, at, { txnId, decidedAtMs });
        },
    ),
};

/** A restore drops the records under `prefix`. */
function restoreWithout(prefix: string): () => () => void {
  const kind = kindOf(prefix);
  if (kind === undefined) throw new Error(`a backup has no ${prefix}: adapt the mutant`);
  return () => replaced(kind, "restored", () => () => undefined);
}

function committedWithoutPredecessor(): () => void {
  return replaced(
    QueueRecords.prototype,
    "makeVisible",
    (original) =>
      function (this: QueueRecords, ...given) {
        const decision = original.apply(this, given);
        if (decision.kind !== "write") return decision;
        const writes = decision.writes.map((write) => {
          const stored = write.next as Partial<StoredMessage> | undefined;
          if (stored?.message === undefined) return write;
          return {
            ...write,
            next: { ...stored, message: { ...stored.message, previous: undefined } },
          };
        });
        return { ...decision, writes };
      },
  );
}

/** The nack of a delivery with state gets the intent `instead`. */
function intentWithState(intent: string, instead: string): () => () => void {
  return () =>
    replaced(
      EngineQueues.prototype,
      "nack",
      (original) =>
        function (this: EngineQueues, request, call) {
          const isHit = request.intent === intent && request.stateLeaseId !== undefined;
          return original.call(this, isHit ? { ...request, intent: instead } : request, call);
        },
    );
}

/** A batch that writes a record under `prefix` is never refused as new data. */
function exemptFromReserve(prefix: string): () => void {
  return replaced(
    SimStore.prototype,
    "apply",
    (original) =>
      function (this: SimStore, batch) {
        const isHit = batch.some(({ name }) => name.startsWith(prefix));
        const unmarked = batch.map((step) => ({ ...step, adds: undefined }));
        return original.call(this, isHit ? unmarked : batch);
      },
  );
}

export const swarmMutants: readonly SwarmMutant[] = [
  {
    name: "workers of other processes not counted",
    bug: "a node counts only the workers that have called it, and not those that hold messages",
    needs: ["worker counts", "several writers"],
    install: () => replaced(ReadySet.prototype, "running", () => () => []),
  },
  {
    name: "unseen with state, and counted",
    bug: "an unseen delivery with state is only deferred",
    needs: ["unseen deliveries", "message states"],
    install: intentWithState("unseen", "defer"),
  },
  {
    name: "permanent with state, and retried",
    bug: "a permanent failure of a delivery with state counts as an ordinary one",
    needs: ["permanent failures", "message states"],
    install: intentWithState("permanent", "failure"),
  },
  {
    name: "gap taken for no writes",
    bug: "a store that cannot tell which messages were written reports none",
    needs: ["long queues", "several writers"],
    install: () =>
      replaced(
        SimStore.prototype,
        "writtenSince",
        (original) =>
          async function (this: SimStore, ...given) {
            const { names = [], cursor } = await original.apply(this, given);
            return { names, cursor };
          },
      ),
  },
  {
    name: "resumed by a restore",
    bug: "a restore leaves out the pause and rate of queues",
    needs: ["pause", "restore"],
    install: restoreWithout(queueConfigPrefix),
  },
  {
    name: "folding after a restore",
    bug: "a restore leaves out the settings of namespaces",
    needs: ["exact keys", "restore"],
    install: restoreWithout(configPrefix),
  },
  {
    name: "backup without encrypted bodies",
    bug: "a snapshot does not find the bodies of an encrypted store",
    needs: ["encryption", "restore"],
    install: () =>
      replaced(
        EncryptedBodies.prototype,
        "read",
        (original) =>
          async function (this: EncryptedBodies, from, ...rest) {
            return from instanceof SimStore ? original.call(this, from, ...rest) : undefined;
          },
      ),
  },
  {
    name: "committed past its group",
    bug: "a message that a commit makes visible does not wait for the last one of its group",
    needs: ["groups", "local transactions"],
    install: committedWithoutPredecessor,
  },
  {
    name: "committed without its delay",
    bug: "a message that is sent in a transaction is due at its commit",
    needs: ["delay", "local transactions"],
    install: () =>
      replaced(
        EngineQueues.prototype,
        "enqueue",
        (original) =>
          function (this: EngineQueues, request, ...rest) {
            const delay = request.txnId === undefined ? {} : { delaySeconds: 0 };
            return original.call(this, { ...request, ...delay }, ...rest);
          },
      ),
  },
  {
    name: "swept while prepared",
    bug: "the sweep takes the staged messages of an open transaction for rolled back",
    needs: ["prepared transactions", "sweep"],
    install: () =>
      replaced(Joining.prototype, "membership", () => async () => ({ kind: "rolled back" })),
  },
  {
    name: "batch without dedupe keys",
    bug: "the messages of a batch lose their dedupe keys",
    needs: ["dedupe", "batches"],
    install: () =>
      replaced(
        EngineQueues.prototype,
        "enqueueMany",
        (original) =>
          function (this: EngineQueues, request, call) {
            const messages = request.messages.map((one) => ({ ...one, dedupeKey: undefined }));
            return original.call(this, { ...request, messages }, call);
          },
      ),
  },
  {
    name: "source ids lost by a restore",
    bug: "a restore leaves out the records of source ids",
    needs: ["source ids", "restore"],
    install: restoreWithout(dedupePrefix),
  },
  {
    name: "unique keys freed by a restore",
    bug: "a restore leaves out the records of unique keys",
    needs: ["unique keys", "restore"],
    install: restoreWithout(groupPrefix),
  },
  {
    name: "staged batch without its delays",
    bug: "the messages of a batch in a transaction are due at its commit",
    needs: ["delay", "staged batches"],
    install: () =>
      replaced(
        EngineQueues.prototype,
        "enqueueMany",
        (original) =>
          function (this: EngineQueues, request, call) {
            const delay = request.txnId === undefined ? {} : { delayMs: 0 };
            const messages = request.messages.map((one) => ({ ...one, ...delay }));
            return original.call(this, { ...request, messages }, call);
          },
      ),
  },
  {
    name: "schedule ended by a purge",
    bug: "a purge deletes the next occurrence of a schedule like any other message",
    needs: ["purge", "schedules"],
    install: () =>
      replaced(
        QueueRecords.prototype,
        "readAllIn",
        (original) =>
          function (this: QueueRecords, view, messages) {
            return original.call(this, view, messages).map(({ current, ...read }) => ({
              ...read,
              current: current && {
                ...current,
                message: { ...current.message, nextOf: undefined },
              },
            }));
          },
      ),
  },
  {
    name: "outcomes lost by a restore",
    bug: "a restore leaves out the outcomes of jobs",
    needs: ["outcomes", "restore"],
    install: restoreWithout(outcomePrefix),
  },
  {
    name: "transaction as new data",
    bug: "the record of a transaction is refused when only the reserve is left",
    needs: ["reserve", "local transactions"],
    install: () =>
      replaced(
        SimStore.prototype,
        "apply",
        (original) =>
          function (this: SimStore, batch) {
            const marked = batch.map((step) =>
              step.name.startsWith(txnPrefix) ? { ...step, adds: "data" as const } : step,
            );
            return original.call(this, marked);
          },
      ),
  },
  {
    name: "results in the reserve",
    bug: "an outcome is written with its result when only the reserve is left",
    needs: ["reserve", "outcomes"],
    install: () => exemptFromReserve(outcomePrefix),
  },
  {
    name: "keep time of another process",
    bug: "a process does not notice that another one has made a queue keep outcomes",
    needs: ["outcomes", "several writers"],
    install: () => replaced(KeptOutcomes.prototype, "preconditions", () => () => []),
  },
  {
    name: "modify over another process's commit",
    bug: "after a conflict at the store, the condition is checked against the old state",
    needs: ["modify", "several writers"],
    install: () =>
      replaced(
        KeyRepository.prototype,
        "transact",
        (original) =>
          function (this: KeyRepository, name, decide, extras) {
            let first: KeyRecord | undefined;
            const onFirst: typeof decide = (record, nowMs, view) => {
              first ??= record;
              const isModified = name.endsWith("/modified") && record.lease === undefined;
              const { version, state } = isModified ? first : record;
              return decide({ ...record, version, state }, nowMs, view);
            };
            return original.call(this, name, onFirst, extras) as never;
          },
      ),
  },
];
