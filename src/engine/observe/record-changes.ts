/** Derives change events from two versions of a key's record. Pure. */
import type { ChangeKind } from "../../api/observation.ts";
import type { KeyRecord, Lease } from "../keys/key-record.ts";
import { heldBy } from "../keys/key-record.ts";
import { heldUntilUnix, leaseEndMs } from "../keys/leases/lease-rules.ts";
import type { ChangeDraft } from "../ports/engine-ports.ts";

/** The fields that events are derived from; small enough to keep for many keys. */
export interface SeenKey {
  readonly version: number;
  readonly stateEtag: string | undefined;
  readonly lease: Lease | undefined;
  /** The token of the last lease, even if that has ended. */
  readonly fencingToken: number;
}

export const unseenKey: SeenKey = {
  version: 0,
  stateEtag: undefined,
  lease: undefined,
  fencingToken: 0,
};

export function seenKey(record: KeyRecord | undefined): SeenKey {
  if (record === undefined) return unseenKey;
  const { version, state, lease, fencingToken } = record;
  return { version, stateEtag: state?.etag, lease, fencingToken };
}

/** The fields that all events of a key share. */
type ChangePlace = ReturnType<typeof placeOf>;

/** Splits `k/<namespace>/<key>`. */
export function placeOf(recordName: string, atUnixMs: number) {
  const slash = recordName.indexOf("/", 2);
  const [namespace, key] = [recordName.slice(2, slash), recordName.slice(slash + 1)];
  return { atUnixMs, namespace, key };
}

/**
 * The events between two versions of a key, in causal order: the commit, then the end of its lease,
 * then the next grant.
 */
export function recordChanges(
  place: ChangePlace,
  before: SeenKey,
  after: SeenKey,
): readonly ChangeDraft[] {
  const changes: ChangeDraft[] = [];
  if (after.version !== before.version) changes.push(stateChange(place, before, after));
  const { lease } = after;
  const isSame = before.lease?.id === lease?.id;
  if (before.lease !== undefined && !isSame) {
    const ranOut = leaseEndMs(before.lease) <= place.atUnixMs;
    changes.push(leaseChange(place, ranOut ? "lease_expired" : "lease_released", before.lease));
  }
  if (lease === undefined) return changes;
  if (!isSame) changes.push(leaseChange(place, "lease_granted", lease));
  else if (lease.expiresAtUnix !== before.lease?.expiresAtUnix) {
    changes.push(leaseChange(place, "lease_renewed", lease));
  }
  return changes;
}

export function isStateChange({ kind }: ChangeDraft): boolean {
  return kind === "state_committed" || kind === "state_removed";
}

/** The event for the state in `after`, attributed to the lease in `before` that committed it. */
export function stateChange(place: ChangePlace, before: SeenKey, after: SeenKey): ChangeDraft {
  const { version, stateEtag } = after;
  const kind = stateEtag === undefined ? "state_removed" : "state_committed";
  return { kind, ...place, version, stateEtag, ...heldBy(before.lease) };
}

export function leaseChange(place: ChangePlace, kind: ChangeKind, lease: Lease): ChangeDraft {
  return { kind, ...place, ...heldBy(lease), expiresAtUnix: heldUntilUnix(lease) };
}

/** The event for a transaction whose decision became durable. */
export function txnDecided(
  decision: { readonly txnId: string; readonly outcome: "commit" | "rollback" },
  nowMs: number,
): ChangeDraft {
  return { kind: "txn_decided", atUnixMs: nowMs, ...decision };
}
