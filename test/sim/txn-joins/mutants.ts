/** The seeded bugs by which a holder ends without what has joined its id. */

import type { StagingOptions } from "../../../src/engine/keys/key-transactions.ts";
import { KnownLeases } from "../../../src/engine/keys/leases/known-leases.ts";
import { QueueDirectory } from "../../../src/engine/queues/queue-directory.ts";
import { Joining } from "../../../src/engine/transactions/joining.ts";
import { TxnLog } from "../../../src/engine/transactions/txn-log.ts";
import { LeasedTxns } from "../../../src/engine/transactions/txn-scope.ts";
import type { Mutant } from "../mutant.ts";
import { replaced } from "../replaced.ts";

export interface JoinsMutant extends Mutant {
  /** The check that must find it, and the plan of the transaction in which it does. */
  readonly shows: RegExp;
}

/** Changes the options of every change under a lease. */
function withOptions(change: (options: StagingOptions) => StagingOptions) {
  return () =>
    replaced(Joining.prototype, "transact", (transact) => {
      return function (this: Joining, claim, decide, options = {}) {
        return transact.call(this, claim, decide, change(options)) as never;
      };
    });
}

function acksAlone(): () => void {
  return replaced(Joining.prototype, "ackConditions", () => () => []);
}

function renewsAlone(): () => void {
  return replaced(Joining.prototype, "renewalWrites", () => () => []);
}

export const joinsMutants: readonly JoinsMutant[] = [
  {
    name: "a release trusts its memory",
    bug: "a process that shares its store does not check that the id has no record",
    shows: /^J01 .*"ending":"release",/,
    install: () =>
      replaced(TxnLog.prototype, "expectNone", (expectNone) => {
        return function (this: TxnLog, view, txnId) {
          return { ...expectNone.call(this, view, txnId), conditions: [] };
        };
      }),
  },
  {
    name: "update-and-release commits alone",
    bug: "only a release asks what has joined",
    shows: /^J01 .*"ending":"update-and-release"/,
    install: withOptions((options) =>
      options.finalWrites ? { ...options, decides: undefined } : options,
    ),
  },
  {
    name: "decide needs a change",
    bug: "the release of an unchanged key never asks what has joined",
    shows: /^J01 .*"change":"never".*"ending":"release with decide"/,
    install: withOptions((options) => {
      if (options.finalWrites || !options.decides) return options;
      return { ...options, decides: ({ staged }) => staged !== undefined };
    }),
  },
  {
    name: "an ack commits alone",
    bug: "the messages under the id of a plain delivery stay staged",
    shows: /^J01 .*"ending":"ack"/,
    install: acksAlone,
  },
  {
    name: "a batch ack commits alone",
    bug: "a batch takes a delivery under whose id messages are staged",
    shows: /^J01 .*"ending":"batch ack"/,
    install: acksAlone,
  },
  {
    name: "a renewal leaves the deadline",
    bug: "what has joined a plain lease is rolled back while its holder works",
    shows: /^J01 .*"plain lease".*"renews":true/,
    install: renewsAlone,
  },
  {
    name: "an extension leaves the deadline",
    bug: "what has joined a plain delivery is rolled back while its holder works",
    shows: /^J01 .*"plain delivery".*"renews":true/,
    install: renewsAlone,
  },
  {
    name: "a message ignores the delivery",
    bug: "it has the default TTL although its process has granted a longer delivery",
    shows: /^J01 .*"plain delivery".*"renews":false/,
    install: () => replaced(QueueDirectory.prototype, "deliveriesEndMs", () => () => 0),
  },
  {
    name: "a restart forgets the first lease",
    bug: "a key joins without the leases from before the start, and then commits alone",
    shows: /^J01 .*"followsRestart":true.*"ending":"second holder commits"/,
    install: () => replaced(KnownLeases.prototype, "firstLoad", () => () => undefined),
  },
  {
    name: "a job's state joins",
    bug: "the state's lease is enlisted like any key, so the commit of another key deletes it",
    shows: /^J05 .*"ending":"second holder commits"/,
    install: () => {
      const firstKeys = new Map<string, string>();
      const undo = [
        replaced(LeasedTxns.prototype, "note", (note) => {
          return function (this: LeasedTxns, name, before, after) {
            if (after.lease?.explicit === false) firstKeys.set(after.lease.txnId, name);
            note.call(this, name, before, after);
          };
        }),
        replaced(LeasedTxns.prototype, "implicitKeyOf", () => (txnId) => firstKeys.get(txnId)),
      ];
      return () => {
        for (const one of undo) one();
      };
    },
  },
];
