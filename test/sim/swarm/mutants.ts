/** Seeded bugs that show only where two features meet. */
import { kindOf } from "../../../src/engine/backup/stored-kinds.ts";
import { configPrefix } from "../../../src/engine/query/config-codec.ts";
import { EngineQueues } from "../../../src/engine/queues/engine-queues.ts";
import { dedupePrefix, type StoredMessage } from "../../../src/engine/queues/message.ts";
import { queueConfigPrefix } from "../../../src/engine/queues/queue-config.ts";
import { QueueRecords } from "../../../src/engine/queues/queue-records.ts";
import { Joining } from "../../../src/engine/transactions/joining.ts";
import { EncryptedBodies } from "../../../src/storage/encryption/encrypted-bodies.ts";
import type { Mutant } from "../mutant.ts";
import { replaced } from "../replaced.ts";
import { SimStore } from "../sim-store.ts";
import type { FeatureName } from "./features.ts";

export interface SwarmMutant extends Mutant {
  readonly needs: readonly [FeatureName, FeatureName];
}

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

export const swarmMutants: readonly SwarmMutant[] = [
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
];
