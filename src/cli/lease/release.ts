/** `lockd release`: reports effects that a script might not expect, and implements `--dry-run`. */

import { failure, LeaseLostError } from "../../api/errors.ts";
import type { ReleaseRequest } from "../../api/keys.ts";
import type { Lockd, LockdCall } from "../../api/lockd.ts";
import type { TxnParticipant, TxnParticipantStory } from "../../api/transactions.ts";
import { withoutRetries } from "../../api/transport-call.ts";
import { note } from "../output/output.ts";
import { asLines } from "../output/plain-text.ts";
import { type LookUp, wouldDecide } from "../txn/decide.ts";
import { nameOf, namesText } from "../txn/txn-output.ts";

export interface ReleasedLease {
  readonly released: boolean;
  readonly lost?: true;
  /** Other keys of the transaction, committed or rolled back and released with this one. */
  readonly also?: readonly Pick<TxnParticipant, "namespace" | "key">[];
}

export async function releaseLease(
  lockd: Lockd,
  request: ReleaseRequest,
  call: LockdCall,
): Promise<ReleasedLease> {
  // Only for the notes below, which are not worth an overview; the release reports any error.
  const look = withoutRetries(call);
  const explain: LookUp = (_lockd, txnId) => lockd.transactions.explain({ txnId }, look);
  const before = await wouldRelease(lockd, request, look, explain).catch(() => undefined);
  const { released, lost } = await lockd.release(request, call);
  if (lost === true) return { released, lost };
  if (before?.held === false) note(`${before.key} was not held under this lease any more`);
  const others = (before?.participants ?? []).filter((one) => nameOf(one) !== before?.key);
  if (others.length === 0) return { released };
  const done = request.rollback === true ? "rolled back" : "committed";
  note(`also ${done} and released: ${namesText(others)}`);
  return { released, also: others.map(({ namespace, key }) => ({ namespace, key })) };
}

/** Exit code 6, as for any operation without a valid lease. */
export function changesLost({ namespace = "default", key }: ReleaseRequest): LeaseLostError {
  const name = `${namespace}/${key}`;
  const detail = `the lease of ${name} was gone before the release; its staged changes are lost`;
  return new LeaseLostError("lease_required", detail, { staged: true });
}

export interface WouldRelease {
  readonly key: string;
  /** False when the lease is already gone, so that nothing would change. */
  readonly held: boolean;
  readonly state: "commit" | "rollback";
  /** The keys whose staged changes would be committed or discarded, including this one. */
  readonly participants: readonly Pick<TxnParticipantStory, "namespace" | "key" | "now">[];
}

/** @throws txn_mismatch, txn_conflict when the transaction is decided the other way */
export async function wouldRelease(
  lockd: Lockd,
  request: ReleaseRequest,
  call: LockdCall,
  lookUp?: LookUp,
): Promise<WouldRelease> {
  const { leaseId, fencingToken, txnId = "", rollback } = request;
  const state = rollback === true ? "rollback" : "commit";
  const status = await lockd.status(request, call);
  const { namespace, held, staged } = status;
  const key = `${namespace}:${status.key}`;
  // An older server tells of the lease, but not of its token, transaction or staged changes.
  const isPartial = status.fencingToken === 0;
  const isOurs = status.leaseId === leaseId && (isPartial || status.fencingToken === fencingToken);
  if (!held || !isOurs) return { key, held: false, state, participants: [] };
  if (isPartial) {
    return { key, held, state, participants: [{ namespace, key: status.key, now: "leased" }] };
  }
  if (status.txnId !== txnId) {
    throw failure("txn_mismatch", `${key} is held under transaction ${status.txnId}, not ${txnId}`);
  }
  // A lease without changes is released alone, and the transaction continues without it.
  if (!staged && state === "commit") return { key, held, state, participants: [] };
  const { participants } = await wouldDecide(lockd, { txnId, state }, call, lookUp);
  if (participants.length > 0) return { key, held, state, participants };
  const own = { namespace, key: status.key, now: staged ? "staged" : "leased" };
  return { key, held, state, participants: [own] };
}

export function wouldReleaseText({ key, held, state, participants }: WouldRelease): string {
  if (!held) return asLines(`${key} is not held under this lease any more: nothing would change`);
  const done = state === "commit" ? "committed" : "rolled back";
  const rows = participants.map(
    (one) => `  would be ${done}: ${one.namespace}:${one.key}  ${one.now}`,
  );
  const nothing = state === "commit" ? ["  nothing is staged"] : [];
  return asLines([`would be released: ${key}`, ...(rows.length === 0 ? nothing : rows)]);
}
