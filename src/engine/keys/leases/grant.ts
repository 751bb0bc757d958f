/** Granting a lease. Pure. */

import { failure } from "../../../api/errors.ts";
import type { Key, Namespace } from "../../../api/names.ts";
import { floorToSecond } from "../../time/seconds.ts";
import { exists, type KeyRecord, type Lease } from "../key-record.ts";
import { type KeyDecision, keep, refuse, write } from "../transition.ts";
import { earlierAttempt, type RequestBinding } from "./idempotency.ts";
import { cleanedIfExpired, committedOf, type LeaseEnd, runningLease } from "./lease-rules.ts";

/** For how long a repeated acquire with the same idempotency key gets the same lease. */
const idempotencyWindowMs = 30_000;

export interface GrantRequest extends LeaseEnd {
  readonly namespace: Namespace;
  readonly key: Key;
  readonly owner: string;
  readonly ifNotExists: boolean;
  readonly leaseId: string;
  readonly txnId: string;
  readonly explicit: boolean;
  readonly shared?: boolean | undefined;
  /** A new key's first token is this plus one. */
  readonly tokenFloor: number;
  /** Present when the request carries an idempotency key. */
  readonly binding?: RequestBinding | undefined;
}

/** The key is held under another lease. */
export interface HeldByOther {
  readonly kind: "held";
  readonly lease: Lease;
  readonly record: KeyRecord;
}

export interface Grant {
  readonly kind: "granted";
  readonly lease: Lease;
  readonly record: KeyRecord;
  /** True when the lease was granted to an earlier attempt of the same request. */
  readonly isReplay?: true;
}

/**
 * Grants the key to `request` when it is free or its lease has expired. Every grant increments the
 * fencing token. Not re-entrant: the same owner or transaction waits like anyone else.
 */
export function grantLease(
  record: KeyRecord,
  request: GrantRequest,
  nowMs: number,
): KeyDecision<Grant | HeldByOther> {
  const earlier = earlierAttempt(record, request.binding, nowMs);
  if (earlier.kind === "granted") {
    return keep({ kind: "granted", lease: earlier.lease, record, isReplay: true });
  }
  if (earlier.kind === "conflict") return refuse(failure("idempotency_conflict", earlier.detail));
  if (request.ifNotExists && exists(record)) {
    const detail = `${request.namespace}/${request.key} exists`;
    return refuse(failure("already_exists", detail, committedOf(record)));
  }
  const running = runningLease(record, nowMs);
  if (running !== undefined) return keep({ kind: "held", lease: running, record });
  const cleaned = cleanedIfExpired(record, nowMs);
  const base = cleaned?.record ?? record;
  const fencingToken = (exists(record) ? base.fencingToken : request.tokenFloor) + 1;
  const acquiredAtMs = floorToSecond(nowMs);
  const lease: Lease = {
    id: request.leaseId,
    owner: request.owner,
    txnId: request.txnId,
    explicit: request.explicit,
    fencingToken,
    acquiredAtMs,
    expiresAtMs: request.expiresAtMs,
    precisionMs: request.precisionMs,
    ...(request.shared === true ? { shared: true } : {}),
  };
  const next: KeyRecord = {
    ...base,
    fencingToken,
    lease,
    staged: undefined,
    updatedAtMs: acquiredAtMs,
    binding:
      request.binding === undefined
        ? undefined
        : {
            ...request.binding,
            leaseId: lease.id,
            untilMs: acquiredAtMs + idempotencyWindowMs,
          },
  };
  const granted = { kind: "granted" as const, lease, record: next };
  return write(next, granted, cleaned?.garbage);
}

/**
 * Withdraws a grant whose caller has gone: the lease ends, its token is not reused. Does nothing if
 * the key no longer has that lease.
 */
export function withdrawGrant(
  record: KeyRecord,
  leaseId: string,
  nowMs: number,
): KeyDecision<void> {
  if (record.lease?.id !== leaseId) return keep(undefined);
  return write({ ...record, lease: undefined, updatedAtMs: floorToSecond(nowMs) }, undefined);
}
