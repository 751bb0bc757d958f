/**
 * `DistributedCommit` for an engine without islands. It refuses to join or decide a distributed
 * transaction, whose keys therefore stay held: the voters may have committed it. An outcome that is
 * recorded in the store already is applied like any other.
 */
import { failure } from "../../api/errors.ts";
import { jsonCodec } from "../records/envelope.ts";
import { RecordKind } from "../records/record-kind.ts";
import type { DistributedCommit } from "./distributed-commit.ts";
import { notEverywhere } from "./txn-record.ts";
import { islandRecord } from "./txn-scope.ts";

const reason = "this engine reaches no other island";

export function refuseDistributed(): never {
  throw failure("tc_unavailable", reason);
}

const reject = async (): Promise<never> => refuseDistributed();

export function localOnly(): DistributedCommit {
  const kind = new RecordKind(jsonCodec(islandRecord), {
    bytesMax: 1024 * 1024,
    isPermanent: true,
  });
  const islandRef = { kind, name: islandRecord.name };
  return {
    joins: {
      // On an island's store a new transaction is distributed by default, and so it is refused.
      roleOfStore: (view) => (view.read(islandRef) === undefined ? "none" : "member"),
      refuseForeignId() {},
      closedError: () => undefined,
      checkTakesPart: refuseDistributed,
      enlisted: () => [],
      withEnlistment: (change) => change(),
      requireEnlisted: refuseDistributed,
      extendLater() {},
    },
    outcomes: {
      decide: reject,
      resolve: reject,
      expire: reject,
      notify: async ({ txnId, state }, remote) => ({
        done: [],
        error: remote.length === 0 ? undefined : notEverywhere(txnId, state, reason),
      }),
    },
    recovery: {
      hasResolver: false,
      async catchUp() {},
      removedIslands: async () => [],
      recordForced: reject,
    },
    term: () => undefined,
    async stop() {},
  };
}
