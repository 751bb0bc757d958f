/** The seeded bugs of messages in transactions which the simulator must find. */
import { QueueRecords } from "../../../src/engine/queues/queue-records.ts";
import { ParticipantApplier } from "../../../src/engine/transactions/apply/participant-applier.ts";
import { EngineTransactions } from "../../../src/engine/transactions/engine-transactions.ts";
import type { Mutant } from "../mutant.ts";
import { replaced } from "../replaced.ts";

export const moveMutants: readonly Mutant[] = [
  {
    name: "seen before the commit",
    bug: "a message that is enqueued in a transaction is written without its mark",
    install: () =>
      replaced(
        QueueRecords.prototype,
        "created",
        (original) =>
          function (this: QueueRecords, view, at, message) {
            if (message.staged === undefined) return original.call(this, view, at, message);
            const due = { notVisibleUntilMs: 0, dedupe: undefined };
            return original.call(this, view, at, { ...message, ...due, staged: undefined });
          },
      ),
  },
  {
    name: "the last message is forgotten",
    bug: "a commit leaves the last of its messages as it is, and calls it applied",
    install: () =>
      replaced(
        ParticipantApplier.prototype,
        "writes",
        (original) =>
          function (this: ParticipantApplier, view, decided, participants) {
            const count = decided.state === "commit" ? participants.length - 1 : Infinity;
            return original.call(this, view, decided, participants.slice(0, Math.max(1, count)));
          },
      ),
  },
  {
    name: "commits what it has lost",
    bug: "a transaction commits although its message has gone to another consumer",
    install: () => {
      const unasked = replaced(
        EngineTransactions.prototype,
        "resolveExpiredDelivery",
        () => async () => undefined,
      );
      const unchecked = replaced(ParticipantApplier.prototype, "firstLost", () => () => undefined);
      return () => {
        unasked();
        unchecked();
      };
    },
  },
];
