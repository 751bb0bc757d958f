/** Staging of state, removal and attributes. Pure. */

import type { LockdApiError } from "../../../api/errors.ts";
import { floorToSecond } from "../../time/seconds.ts";
import {
  type KeyRecord,
  lacksChanges,
  nextVersion,
  type StagedChanges,
  type StoredState,
  stateObjects,
} from "../key-record.ts";
import {
  type CasClaim,
  casError,
  changesLostError,
  claimError,
  cleanedIfExpired,
  type LeaseClaim,
  stagedTxnError,
  txnError,
} from "../leases/lease-rules.ts";
import { committed } from "../leases/release.ts";
import { type KeyDecision, keep, refuse, write } from "../transition.ts";

export interface StagedState {
  readonly version: number;
  readonly etag: string;
  readonly bytes: number;
  readonly queryHidden: boolean;
  /** False also if the release was requested but an explicit transaction must be decided first. */
  readonly released: boolean;
  /**
   * False when an earlier call already committed this state with its own object, so that this
   * call's object is not needed. An earlier attempt of this same call does not make it false.
   */
  readonly usesBytes: boolean;
}

export interface StageStateRequest {
  readonly claim: LeaseClaim;
  readonly cas: CasClaim;
  readonly state: StoredState;
  readonly queryHidden: boolean | undefined;
  /** Commit and release in the same write. */
  readonly release: boolean;
  readonly expectedChanges?: number | undefined;
}

/** The record with changes on top of what this transaction has staged so far. */
export function withStaged(
  record: KeyRecord,
  { txnId = "" }: Pick<LeaseClaim, "txnId">,
  changes: Partial<StagedChanges>,
  nowMs: number,
): KeyRecord & { readonly staged: StagedChanges } {
  const fresh: StagedChanges = {
    txnId,
    version: nextVersion(record),
    state: undefined,
    removed: false,
    queryHidden: undefined,
    attachments: undefined,
    count: 0,
  };
  const before = record.staged ?? fresh;
  const count = before.count === undefined ? undefined : before.count + 1;
  // The versions may have jumped under this lease.
  const version = Math.max(changes.version ?? before.version, fresh.version);
  const staged = { ...before, count, ...changes, version };
  return { ...record, staged, updatedAtMs: floorToSecond(nowMs) };
}

/** Why the claim may not change the key; undefined when it may. */
export function stagingError(
  record: KeyRecord,
  claim: LeaseClaim,
  nowMs: number,
): LockdApiError | undefined {
  return (
    claimError(record, claim, nowMs) ?? txnError(record, claim) ?? stagedTxnError(record, claim)
  );
}

/** The state becomes the staged one, replacing an earlier one and cancelling a staged removal. */
export function stageState(
  record: KeyRecord,
  request: StageStateRequest,
  nowMs: number,
): KeyDecision<StagedState> {
  const { claim, state } = request;
  if (request.release) {
    const repeated = repeatedCommit(record, claim, state);
    if (repeated !== undefined) return keep(repeated);
  }
  const error = stagingError(record, claim, nowMs) ?? casError(record, claim, request.cas);
  if (error !== undefined) return refuse(error, cleanedIfExpired(record, nowMs));
  if (lacksChanges(record, request.expectedChanges)) return refuse(changesLostError(claim));
  const queryHidden = request.queryHidden ?? record.staged?.queryHidden;
  const next = withStaged(record, claim, { state, removed: false, queryHidden }, nowMs);
  // An explicit transaction is committed by its decision, not key by key.
  const release = request.release && record.lease?.explicit !== true;
  const result: StagedState = {
    version: next.staged.version,
    etag: state.etag,
    bytes: state.size,
    queryHidden: queryHidden ?? record.queryHidden ?? false,
    released: release,
    usesBytes: true,
  };
  const replaced = stateObjects(record.staged?.state);
  if (!release) return write(next, result, replaced);
  const ended = committed(next, nowMs);
  return write(ended.record, result, [...replaced, ...ended.garbage]);
}

/**
 * Detects the retry of an update-and-release whose response was lost: the record still shows that
 * this lease committed this state, so the same result is returned again.
 */
function repeatedCommit(
  record: KeyRecord,
  claim: LeaseClaim,
  state: StoredState,
): StagedState | undefined {
  const last = record.lastCommit;
  if (last === undefined || last.leaseId !== claim.leaseId || last.etag !== state.etag) {
    return undefined;
  }
  return {
    version: last.version,
    etag: last.etag,
    bytes: last.bytes,
    queryHidden: record.queryHidden ?? false,
    released: true,
    usesBytes: isSameObject(record.state, state),
  };
}

function isSameObject(one: StoredState | undefined, other: StoredState): boolean {
  const { location } = other;
  return (
    location.kind === "object" &&
    one?.location.kind === "object" &&
    one.location.name === location.name
  );
}

/**
 * Drops the staged state and attributes, flags the removal and increments the staged version.
 * Staged attachments stay in the record, hidden, because a later update may cancel the removal.
 */
export function stageRemoval(
  record: KeyRecord,
  claim: LeaseClaim,
  cas: CasClaim,
  nowMs: number,
): KeyDecision<{ readonly removed: boolean; readonly version: number }> {
  const error =
    stagingError(record, claim, nowMs) ?? casError(record, claim, { ...cas, isRemoval: true });
  if (error !== undefined) return refuse(error, cleanedIfExpired(record, nowMs));
  const { staged } = record;
  const nothingStaged = staged === undefined || (staged.state === undefined && !staged.removed);
  if (nothingStaged && record.state === undefined) {
    return keep({ removed: false, version: record.version });
  }
  const version = staged === undefined ? nextVersion(record) : staged.version + 1;
  const changes = { version, state: undefined, removed: true, queryHidden: undefined };
  const next = withStaged(record, claim, changes, nowMs);
  return write(next, { removed: true, version: next.staged.version }, stateObjects(staged?.state));
}

/** Stages the query-hidden attribute; only the version condition applies. */
export function stageMetadata(
  record: KeyRecord,
  request: {
    readonly claim: LeaseClaim;
    readonly ifVersion: number | undefined;
    readonly queryHidden: boolean;
  },
  nowMs: number,
): KeyDecision<{ readonly version: number; readonly queryHidden: boolean }> {
  const { claim } = request;
  const cas: CasClaim = { ifVersion: request.ifVersion, ifStateEtag: undefined };
  const error =
    claimError(record, claim, nowMs) ??
    txnError(record, claim) ??
    casError(record, claim, cas) ??
    stagedTxnError(record, claim);
  if (error !== undefined) return refuse(error, cleanedIfExpired(record, nowMs));
  const { queryHidden } = request;
  const next = withStaged(record, claim, { queryHidden }, nowMs);
  return write(next, { version: next.staged.version, queryHidden });
}
