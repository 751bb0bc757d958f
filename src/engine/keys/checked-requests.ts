/**
 * Validates the requests for keys. The order of the checks is the same for inline and HTTP callers,
 * so that both report the same mistake first.
 */

import type { Caller } from "../../api/access.ts";
import { parseDecimal, parseEtag, parseQueryHidden } from "../../api/decimals.ts";
import { failure } from "../../api/errors.ts";
import { msOfSeconds } from "../../api/exact-seconds.ts";
import type { ExpectedChanges } from "../../api/keys.ts";
import type * as api from "../../api/lockd.ts";
import { missingToken } from "../../api/missing-token.ts";
import {
  isQueueStateKey,
  isXidText,
  type Key,
  type Namespace,
  normalizeKey,
  normalizeNamespace,
} from "../../api/names.ts";
import { ownerLengthMax } from "../limits.ts";
import { requestedTtl, type Ttl } from "../time/seconds.ts";
import type { CasClaim, LeaseClaim, TtlLimits } from "./leases/lease-rules.ts";

export interface CheckedKey {
  readonly namespace: Namespace;
  readonly key: Key;
}

/** How the names in a request are read. */
export interface KeyNames {
  readonly defaultNamespace: string;
  readonly isExact: boolean;
  /** The key that the request means, if it was looked up. */
  readonly key?: Key | undefined;
}

/** @throws invalid_key */
export function keyOf(text: string, names: KeyNames): Key {
  return names.key ?? normalizeKey(text, names.isExact);
}

export function present(raw: string | undefined): string {
  return raw === undefined ? "" : raw.trim();
}

export function requireToken(request: api.LeaseAddress, use?: "read"): number {
  const token = parseDecimal(request.fencingToken, "invalid_fencing_token", "the fencing token");
  if (token === undefined) throw missingToken(use === "read" && !present(request.leaseId));
  return token;
}

export function requireKey(request: api.KeyAddress, names: KeyNames): CheckedKey {
  const text = requireKeyText(request);
  const namespace = normalizeNamespace(request.namespace, names.defaultNamespace);
  return { namespace, key: keyOf(text, names) };
}

export function requireKeyText(request: api.KeyAddress): string {
  const text = present(request.key);
  if (text === "") throw failure("missing_key", "no key given");
  return text;
}

export function requireLeaseId(request: api.LeaseAddress): string {
  const leaseId = present(request.leaseId);
  if (leaseId === "") throw failure("missing_lease", "no lease id given");
  return leaseId;
}

export function requireTxnId(request: api.LeaseAddress): string {
  const txnId = present(request.txnId);
  if (txnId === "") throw failure("missing_txn", "no transaction id given");
  return txnId;
}

/** The transaction that a caller chose, if any. @throws invalid_txn */
export function chosenTxnId(raw: string | undefined): string | undefined {
  const txnId = present(raw);
  if (txnId === "") return undefined;
  if (isXidText(txnId)) return txnId;
  throw failure("invalid_txn", `"${txnId.slice(0, 40)}" is not an xid`);
}

/** Checks the fields that renewal and release share. */
function checkHolder(request: api.LeaseAddress, names: KeyNames): Omit<LeaseClaim, "txnId"> {
  const fencingToken = requireToken(request);
  const namespace = normalizeNamespace(request.namespace, names.defaultNamespace);
  const key = keyOf(requireKeyText(request), names);
  return { namespace, key, leaseId: requireLeaseId(request), fencingToken };
}

/** A missing transaction id is reported later, by the lease check. */
export function checkKeepAlive(request: api.KeepAliveRequest, names: KeyNames): LeaseClaim {
  const holder = checkHolder(request, names);
  if (isQueueStateKey(holder.key)) {
    throw failure(
      "queue_state_keepalive_unsupported",
      `${holder.key} is the state of a queue message; extend the message instead`,
    );
  }
  return { ...holder, txnId: present(request.txnId) || undefined };
}

export function checkRelease(request: api.ReleaseRequest, names: KeyNames): LeaseClaim {
  return { ...checkHolder(request, names), txnId: requireTxnId(request) };
}

/** A validated read, either public or by the lease holder. */
export interface CheckedRead {
  readonly target: CheckedKey;
  /** Undefined: only what is committed is read. */
  readonly claim: LeaseClaim | undefined;
}

/** The key of a public read; undefined if the read is not public or names a lease id. */
export function publicTarget(
  request: Pick<api.GetRequest, "leaseId" | "namespace" | "public">,
  text: string,
  names: KeyNames,
): CheckedKey | undefined {
  if (present(request.leaseId) !== "" || request.public !== true) return undefined;
  const namespace = normalizeNamespace(request.namespace, names.defaultNamespace);
  return { namespace, key: keyOf(text, names) };
}

/** A read that is not public and names neither lease nor token fails for the missing token. */
export function checkGet(request: api.GetRequest, names: KeyNames): CheckedRead {
  const text = present(request.key);
  if (text === "") throw failure("missing_params", "no key given");
  const publicKey = publicTarget(request, text, names);
  if (publicKey !== undefined) return { target: publicKey, claim: undefined };
  const fencingToken = requireToken(request, "read");
  const namespace = normalizeNamespace(request.namespace, names.defaultNamespace);
  const target = { namespace, key: keyOf(text, names) };
  const leaseId = present(request.leaseId);
  if (leaseId === "") {
    throw failure(
      "missing_params",
      `${target.key}: neither a lease id (X-Lease-ID) nor public=1 given`,
    );
  }
  return { target, claim: { ...target, leaseId, fencingToken, txnId: undefined } };
}

/** The checks that every write to a key makes first. */
export function checkWriteClaim(request: api.LeaseAddress, names: KeyNames): LeaseClaim {
  const { namespace, key } = requireKey(request, names);
  const leaseId = requireLeaseId(request);
  const txnId = requireTxnId(request);
  return { namespace, key, leaseId, txnId, fencingToken: requireToken(request) };
}

export function checkCas(request: api.RemoveRequest): CasClaim {
  return {
    ifVersion: parseDecimal(request.ifVersion, "invalid_version", "the version condition"),
    ifStateEtag: parseEtag(request.ifStateEtag),
  };
}

const sha256Pattern = /^[0-9a-fA-F]{64}$/;

/** Everything that is checked before the body is read. */
export function checkUpdate(request: api.UpdateRequest, names: KeyNames) {
  const claim = checkWriteClaim(request, names);
  const cas = checkCas(request);
  const expectedBytes = parseDecimal(
    request.expectedBytes,
    "invalid_expected_bytes",
    "the expected length",
  );
  if (expectedBytes !== undefined && expectedBytes < 0) {
    throw failure("invalid_expected_bytes", "the expected length must be at least 0");
  }
  const queryHidden = parseQueryHidden(request.queryHidden);
  const sha256 = present(request.expectedSha256);
  if (sha256 !== "" && !sha256Pattern.test(sha256)) {
    throw failure("invalid_expected_sha256", "the expected SHA-256 must be 64 hex digits");
  }
  return {
    claim,
    cas,
    expectedChanges: checkExpectedChanges(request),
    expectedBytes,
    expectedSha256: sha256 === "" ? undefined : sha256.toLowerCase(),
    queryHidden,
    release: request.release === "commit",
  };
}

/** Unlike other requests, validates the namespace and the key last. */
export function checkUpdateMetadata(request: api.UpdateMetadataRequest, names: KeyNames) {
  const text = requireKeyText(request);
  const leaseId = requireLeaseId(request);
  const txnId = requireTxnId(request);
  const fencingToken = requireToken(request);
  const queryHidden = parseQueryHidden(request.queryHidden);
  if (queryHidden === undefined) {
    throw failure("invalid_metadata", `${text}: nothing to change; set query_hidden`);
  }
  const ifVersion = parseDecimal(request.ifVersion, "invalid_version", "the version condition");
  const namespace = normalizeNamespace(request.namespace, names.defaultNamespace);
  const key = keyOf(text, names);
  return { claim: { namespace, key, leaseId, txnId, fencingToken }, ifVersion, queryHidden };
}

/** The owner as it is stored: followed by the caller's identity. @throws missing_owner */
export function checkOwner(owner: string, caller: Caller | undefined): string {
  if (owner.trim() === "") throw failure("missing_owner", "no owner given");
  if (owner.length > ownerLengthMax) {
    throw failure("invalid_body", `the owner is longer than ${ownerLengthMax} characters`);
  }
  return caller === undefined ? owner : `${owner}/${caller.identity}`;
}

/** Whether a call declares its transaction distributed; undefined if it does not say. */
export function declaresDistributed({ txnLocal }: { readonly txnLocal?: boolean | undefined }) {
  return txnLocal === undefined ? undefined : !txnLocal;
}

/** Absent or not positive: the default; above the maximum: clamped. */
export function checkTtl(
  { ttlSeconds, exact }: Pick<api.KeepAliveRequest, "ttlSeconds" | "exact">,
  limits: TtlLimits,
): Ttl {
  const isDefault = ttlSeconds === undefined || ttlSeconds <= 0;
  const ms = isDefault ? limits.defaultTtlMs : msOfSeconds(ttlSeconds);
  return requestedTtl(Math.min(ms, limits.maxTtlMs), exact);
}

/** @throws invalid_body */
export function checkExpectedChanges({ expectedChanges }: ExpectedChanges): number | undefined {
  return parseDecimal(expectedChanges, "invalid_body", "the number of expected changes");
}
