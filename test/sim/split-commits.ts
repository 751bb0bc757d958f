/** Finds in the store the commits that are recorded first, and then applied in several batches. */
import { recordName } from "../../src/engine/keys/key-record.ts";
import { messagePrefix } from "../../src/engine/queues/message.ts";
import { decodeTxn } from "../../src/engine/transactions/txn-codec.ts";
import { type Participant, txnPrefix } from "../../src/engine/transactions/txn-record.ts";
import type { Scheduler } from "./scheduler.ts";
import type { StoreTruth } from "./store-truth.ts";

interface RecordedCommit {
  /** The records of the participants that have not been written since. */
  readonly open: Set<string>;
  /** When the others were written. All steps of a batch land at one time. */
  readonly batchesMs: Set<number>;
}

export class SplitCommits {
  /** Called when the first batch of a commit lands. It may turn out to be the only one. */
  onFirstBatch: (() => void) | undefined;
  readonly #commits = new Map<string, RecordedCommit>();

  constructor(truth: StoreTruth, scheduler: Scheduler) {
    truth.watch((name, object) => {
      for (const { open, batchesMs } of this.#commits.values()) {
        if (!open.delete(name)) continue;
        if (batchesMs.size === 0) this.onFirstBatch?.();
        batchesMs.add(scheduler.now);
      }
      if (object === undefined || !name.startsWith(txnPrefix) || this.#commits.has(name)) return;
      // A commit that fits into one batch leaves only a marker.
      const { state, participants } = decodeTxn(name, object.bytes);
      if (state !== "commit") return;
      this.#commits.set(name, { open: new Set(participants.map(recordOf)), batchesMs: new Set() });
    });
  }

  get count(): number {
    return [...this.#commits.values()].filter(({ batchesMs }) => batchesMs.size > 1).length;
  }
}

function recordOf({ namespace, key }: Participant): string {
  const [, queue, messageId] = /^q\/([^/]+)\/msg\/(.+)$/.exec(key) ?? [];
  if (queue === undefined) return recordName(namespace, key);
  return `${messagePrefix}${namespace}/${queue}/${messageId}`;
}
