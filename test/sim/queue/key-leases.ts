/** Checks every write of a key's record, also of a message's state: one holder, growing tokens. */
import { recordPrefix } from "../../../src/engine/keys/key-record.ts";
import { decodeRecord } from "../../../src/engine/keys/record-codec.ts";
import type { Cluster } from "../cluster.ts";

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
    if (isGrant && !clockFaults && (before.lease?.expiresAtMs ?? 0) > cluster.nowUnix * 1000) {
      cluster.violate("P01 holder", `${name}: granted while ${before.lease?.owner} held it`);
    }
  });
}
