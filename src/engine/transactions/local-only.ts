/**
 * `DistributedCommit` for an engine without islands. It refuses to join or decide a distributed
 * transaction, whose keys therefore stay held: the voters may have committed it. An outcome that is
 * recorded in the store already is applied like any other.
 */
import { failure } from "../../api/errors.ts";
import { jsonCodec } from "../records/envelope.ts";
import { RecordKind } from "../records/record-kind.ts";
import type { DistributedCommit, LocalLayers } from "./distributed-commit.ts";
import { explainMarker, summaryOf } from "./explain/explain-txn.ts";
import { notEverywhere } from "./txn-record.ts";
import { islandRecord } from "./txn-scope.ts";

const reason = "this engine reaches no other island";

function refuse(): never {
  throw failure("tc_unavailable", reason);
}

const reject = async (): Promise<never> => refuse();

export function localOnly({ keys, log }: LocalLayers): DistributedCommit {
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
      checkTakesPart: refuse,
      enlisted: () => [],
      withEnlistment: (change) => change(),
      requireEnlisted: refuse,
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
    calls: {
      authorizer: () => () => {},
      checkCluster: refuse,
      decideForwarded: reject,
      learnedOutcome: reject,
      isFanOut: async (_request, clusterId) => clusterId !== undefined && refuse(),
      learn: reject,
    },
    views: {
      async *summaries(records) {
        for await (const one of records) yield "detail" in one ? one : summaryOf(one, keys.nowMs());
      },
      withReasons: async (all) => all,
      async explain({ txnId, clusterId }, own) {
        if (clusterId !== undefined) refuse();
        return own ?? explainMarker(await log.requireMarker(txnId), []);
      },
    },
    term: () => undefined,
    async stop() {},
  };
}
