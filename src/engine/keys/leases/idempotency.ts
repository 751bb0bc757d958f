/**
 * Idempotent acquire: a repeated request gets the lease that its first attempt was granted, so that
 * a lost response does no harm. Only hashes are stored.
 */

import { failure } from "../../../api/errors.ts";
import type { AcquireRequest } from "../../../api/lockd.ts";
import type { Caller } from "../../../api/operations/operation.ts";
import { hash } from "../../../platform/bytes/checksums.ts";
import type { AcquireBinding, KeyRecord, Lease } from "../key-record.ts";
import { isExpired } from "./lease-rules.ts";

/** Without a certificate the key alone proves who the caller is, so it must not be short. */
const anonymousKeyLengthMin = 16;
const idempotencyKeyLengthMax = 128;

/** Hashes that identify the caller and the request's parameters. */
export type RequestBinding = Pick<AcquireBinding, "keyHash" | "requestHash">;

const keyPattern = /^[\x21-\x7e]+$/;

/**
 * Undefined for a request without an idempotency key. The owner ends with the caller's identity,
 * so another certificate never gets this lease. @throws invalid_idempotency_key
 */
export function bindingOf(
  raw: AcquireRequest,
  checked: {
    readonly namespace: string;
    readonly owner: string;
    readonly txnId: string;
    readonly caller?: Caller | undefined;
  },
  ttlMs: number,
): RequestBinding | undefined {
  const { idempotencyKey, key = "", ifNotExists = false } = raw;
  if (idempotencyKey === undefined) return undefined;
  const { length } = idempotencyKey;
  const lengthMin = checked.caller === undefined ? anonymousKeyLengthMin : 1;
  const isLong = length >= lengthMin && length <= idempotencyKeyLengthMax;
  if (!isLong || !keyPattern.test(idempotencyKey)) {
    throw failure(
      "invalid_idempotency_key",
      `an idempotency key is ${lengthMin} to ${idempotencyKeyLengthMax} visible ASCII characters`,
    );
  }
  return {
    keyHash: hashOf([idempotencyKey, checked.namespace, checked.owner]),
    // The hash is stored, and other servers of the store compute it from the TTL in seconds.
    requestHash: hashOf([key.trim(), checked.txnId, ttlMs / 1000, ifNotExists]),
  };
}

/** A UUIDv8 key derived from the request, so that a retry generates the same key. */
export function derivedKey({ keyHash }: RequestBinding): string {
  const hex = hashOf(["generated key", keyHash]);
  const variant = ((Number.parseInt(hex.charAt(16), 16) & 0x3) | 0x8).toString(16);
  return [
    hex.slice(0, 8),
    hex.slice(8, 12),
    `8${hex.slice(13, 16)}`,
    `${variant}${hex.slice(17, 20)}`,
    hex.slice(20, 32),
  ].join("-");
}

type EarlierAttempt =
  | { readonly kind: "none" }
  | { readonly kind: "granted"; readonly lease: Lease }
  | { readonly kind: "conflict"; readonly detail: string };

/** What an earlier attempt of the request got; only the last lease counts, within its window. */
export function earlierAttempt(
  record: KeyRecord,
  request: RequestBinding | undefined,
  nowMs: number,
): EarlierAttempt {
  const { binding, lease } = record;
  if (binding === undefined || request === undefined) return { kind: "none" };
  if (binding.keyHash !== request.keyHash || nowMs >= binding.untilMs) return { kind: "none" };
  if (lease === undefined) return { kind: "conflict", detail: "lease already released" };
  if (lease.id !== binding.leaseId || isExpired(lease, nowMs)) return { kind: "none" };
  if (binding.requestHash === request.requestHash) return { kind: "granted", lease };
  return { kind: "conflict", detail: "the idempotency key was used for another request" };
}

function hashOf(parts: readonly (string | number | boolean)[]): string {
  return hash("sha256", JSON.stringify(parts));
}
