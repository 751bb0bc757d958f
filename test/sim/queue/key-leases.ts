/** Checks every write of a key's record, also of a message's state: one holder, growing tokens. */
import { type Lease, recordPrefix } from "../../../src/engine/keys/key-record.ts";
import { decodeRecord } from "../../../src/engine/keys/record-codec.ts";
import { decodeTxn } from "../../../src/engine/transactions/txn-codec.ts";
import { markerName, txnName } from "../../../src/engine/transactions/txn-record.ts";
import type { Cluster } from "../cluster.ts";
import type { StoreTruth } from "../store-truth.ts";

export function watchKeyLeases(cluster: Cluster, clockFaults: boolean): void {
  const { truth } = cluster;
  truth.watch((name, object, isRestored) => {
    const stored = name.startsWith(recordPrefix) ? truth.durable.get(name) : undefined;
    if (stored === undefined || object === undefined) return;
    const before = decodeRecord(name, stored.bytes).record;
    const { lease, fencingToken } = decodeRecord(name, object.bytes).record;
    const isGrant = lease !== undefined && lease.id !== before.lease?.id;
    // After a restore, the tokens must be above any that the old store might still issue.
    if (fencingToken < before.fencingToken + (isGrant || isRestored ? 1 : 0)) {
      cluster.violate("P02 tokens", `${name}: token ${fencingToken} after ${before.fencingToken}`);
    }
    const held = before.lease;
    if (!isGrant || clockFaults || !held || held.expiresAtMs <= cluster.nowUnix * 1000) return;
    // The rest of the write batch lands first.
    queueMicrotask(() => {
      const isReleased = cluster.network.operations.some(({ about }) => about.ends === held.id);
      if (isReleased || isDecided(truth, held) || isWithdrawn(cluster, held)) return;
      cluster.violate("P01 holder", `${name}: granted while ${held.owner} held it`);
    });
  });
}

/** The outcome of a transaction hands its keys over. */
function isDecided({ durable }: StoreTruth, { txnId }: Lease): boolean {
  const stored = durable.get(txnName(txnId));
  if (stored === undefined) return durable.has(markerName(txnId));
  return decodeTxn(txnName(txnId), stored.bytes).state !== "pending";
}

/** True if nobody was told of the lease, and an acquire of its owner has failed. */
function isWithdrawn({ network }: Cluster, { id, owner }: Lease): boolean {
  const outcomes = network.operations
    .filter(({ about }) => about.by === owner && String(about.what).startsWith("acquire"))
    .map(({ outcome }) => outcome);
  const isTold = outcomes.some((one) => one?.kind === "ok" && Object(one.response).leaseId === id);
  return !isTold && outcomes.some((one) => one?.kind === "failed");
}
