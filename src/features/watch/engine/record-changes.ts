/** Derives change events from two versions of a key's record. Pure. */

import type { ChangeKind } from "../../../api/observation.ts";
import { type KeyRecord, type Lease, leaseEventFields } from "../../../engine/keys/key-record.ts";
import { ceilToSecond, toSeconds } from "../../../engine/time/seconds.ts";
import type { ChangeDraft } from "../../../ports/engine-ports.ts";

/** The fields that events are derived from; small enough to keep for many keys. */
export interface KeySnapshot {
  readonly version: number;
  readonly stateEtag: string | undefined;
  readonly lease: Lease | undefined;
  /** The token of the last lease, even if that has ended. */
  readonly fencingToken: number;
}

export const absentSnapshot: KeySnapshot = {
  version: 0,
  stateEtag: undefined,
  lease: undefined,
  fencingToken: 0,
};

export function snapshotOf(record: KeyRecord | undefined): KeySnapshot {
  if (record === undefined) return absentSnapshot;
  const { version, state, lease, fencingToken } = record;
  return { version, stateEtag: state?.etag, lease, fencingToken };
}

/** The fields that all events of a key share. */
type ChangeSubject = ReturnType<typeof subjectOf>;

/** Splits `k/<namespace>/<key>`. */
export function subjectOf(recordName: string, atUnixMs: number) {
  const slash = recordName.indexOf("/", 2);
  const namespace = recordName.slice(2, slash);
  const key = recordName.slice(slash + 1);
  return { atUnixMs, namespace, key };
}

/**
 * The events between two versions of a key, in causal order: the commit, then the end of its lease,
 * then the next grant.
 */
export function recordChanges(
  subject: ChangeSubject,
  before: KeySnapshot,
  after: KeySnapshot,
): readonly ChangeDraft[] {
  const changes: ChangeDraft[] = [];
  if (after.version !== before.version) changes.push(stateChange(subject, before, after));
  const { lease } = after;
  const isSame = before.lease?.id === lease?.id;
  if (before.lease !== undefined && !isSame) {
    const ranOut = before.lease.expiresAtMs <= subject.atUnixMs;
    changes.push(leaseChange(subject, ranOut ? "lease_expired" : "lease_released", before.lease));
  }
  if (lease === undefined) return changes;
  if (!isSame) changes.push(leaseChange(subject, "lease_granted", lease));
  else if (ceilToSecond(lease.expiresAtMs) !== ceilToSecond(before.lease?.expiresAtMs ?? 0)) {
    // Events count seconds, so a renewal that ends within the same second is not reported.
    changes.push(leaseChange(subject, "lease_renewed", lease));
  }
  return changes;
}

export function isStateChange({ kind }: ChangeDraft): boolean {
  return kind === "state_committed" || kind === "state_removed";
}

/** The event for the state in `after`, attributed to the lease in `before` that committed it. */
export function stateChange(
  subject: ChangeSubject,
  before: KeySnapshot,
  after: KeySnapshot,
): ChangeDraft {
  const { version, stateEtag } = after;
  const kind = stateEtag === undefined ? "state_removed" : "state_committed";
  return { kind, ...subject, version, stateEtag, ...leaseEventFields(before.lease) };
}

export function leaseChange(subject: ChangeSubject, kind: ChangeKind, lease: Lease): ChangeDraft {
  return {
    kind,
    ...subject,
    ...leaseEventFields(lease),
    expiresAtUnix: toSeconds(lease.expiresAtMs),
  };
}

/** The event for a transaction whose decision became durable. */
export function txnDecided(
  decision: { readonly txnId: string; readonly outcome: "commit" | "rollback" },
  nowMs: number,
): ChangeDraft {
  return { kind: "txn_decided", atUnixMs: nowMs, ...decision };
}
