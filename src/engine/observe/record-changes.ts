/** Derives change events from two versions of a key's or a message's record. Pure. */
import type { ChangeEvent, ChangeKind } from "../../api/observation.ts";
import type { KeyRecord, Lease } from "../keys/key-record.ts";
import { heldUntilUnix, leaseEndMs } from "../keys/leases/lease-rules.ts";
import type { Message, MessageAt, MessageLease } from "../queues/message.ts";

/** An event before a stream gives it an id. */
export type ChangeDraft = Omit<ChangeEvent, "id">;

/** The fields that events are derived from; small enough to keep for many keys. */
export interface SeenKey {
  readonly version: number;
  readonly stateEtag: string | undefined;
  readonly lease: Lease | undefined;
  /** Of the last lease, also if that is over. */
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

/** The event fields that identify a lease. */
function heldBy(lease: Omit<MessageLease, "explicit"> | undefined) {
  return {
    owner: lease?.owner,
    leaseId: lease?.id,
    txnId: lease?.txnId,
    fencingToken: lease?.fencingToken,
  };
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

/** A change of a message's record that became durable. */
interface MessageStep {
  readonly kind: "put" | "delete" | "bury";
  readonly before: Message;
  /** undefined when the record is gone. */
  readonly after: Message | undefined;
}

/**
 * Undefined for changes without an event: an extension, a group link, or any change to a message
 * still staged in a transaction. Such a message is reported as enqueued when that commits.
 */
export function messageChange(
  at: MessageAt,
  { kind, before, after }: MessageStep,
  nowMs: number,
): ChangeDraft | undefined {
  const { staged, lease: held } = before;
  if (staged !== undefined) {
    if (after === undefined || after.staged !== undefined) return undefined;
    return { ...messageEvent(at, "queue_enqueued", nowMs), txnId: staged.txnId };
  }
  if (kind === "bury") return messageEvent(at, "queue_dead", nowMs, held);
  if (after?.lease !== undefined) {
    const { lease } = after;
    if (lease.id === held?.id) return undefined;
    const expiresAtUnix = Math.floor(after.notVisibleUntilMs / 1000);
    return { ...messageEvent(at, "queue_delivered", nowMs, lease), expiresAtUnix };
  }
  let outcome = held === undefined ? "expired" : "ack";
  if (after !== undefined) {
    if (held === undefined) return undefined;
    outcome = after.failureAttempts > before.failureAttempts ? "nack" : "defer";
  }
  return { ...messageEvent(at, "queue_settled", nowMs, held), outcome };
}

export function messageEvent(
  { namespace, queue, messageId }: MessageAt,
  kind: ChangeKind,
  atUnixMs: number,
  lease?: MessageLease,
): ChangeDraft {
  return { kind, atUnixMs, namespace, queue, messageId, ...heldBy(lease) };
}
