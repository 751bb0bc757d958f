/** `lockd acquire`: chooses the transaction and handles keys held by an enclosing run or worker. */

import { LockdError } from "../../api/errors.ts";
import type { AcquireRequest, AcquireResult } from "../../api/keys.ts";
import type { Lockd, LockdCall } from "../../api/lockd.ts";
import { withoutRetries } from "../../api/transport-call.ts";
import { isLate } from "../../client/leases/late-grants.ts";
import { heldSince } from "../../client/leases/lease-keeper.ts";
import { txnState } from "../../client/txn/by-id.ts";
import { SystemClock } from "../../platform/clock.ts";
import { firstGiven } from "../../platform/values.ts";
import { runLeasesVariable } from "../../runner/process/process-tree.ts";
import type { OnIsland } from "../../runner/txn/keys-file.ts";
import {
  enclosingLease,
  enclosingTxnId,
  recordKey,
  refuseEnclosingKeys,
  refuseUnrecordedKey,
} from "../../runner/txn/nested-commands.ts";
import type { Connection } from "../connection/connect.ts";
import { type FormatFlags, note } from "../output/output.ts";
import { type JoinResult, joinTxn } from "../txn/join-txn.ts";
import { txnLocalOf } from "../txn/txn-locality.ts";
import { noteShortLease, warnOfPrefix, withWaitNotice } from "./lease-notes.ts";

/**
 * Acquires a key, possibly inside `lockd run` or `lockd work`. If the enclosing transaction already
 * holds the key, returns that lease; refuses a key that could only be waited for forever.
 * @throws already_held, txn_conflict when that transaction has ended, errors of acquire
 */
export async function acquireLease(
  lockd: Lockd,
  { island, ...request }: AcquireRequest & OnIsland & { readonly ttlSeconds: number },
  env: NodeJS.ProcessEnv,
  { say, ...call }: LockdCall & { readonly say: (text: string) => void },
): Promise<AcquireResult> {
  if (env[runLeasesVariable] !== undefined) {
    const renewedAt = performance.now();
    const own = await enclosingLease(lockd, { ...request, island }, env, call);
    if (own !== undefined) {
      await noteShortLease(lockd, { ...own, ttlSeconds: request.ttlSeconds, renewedAt });
      return own;
    }
    await refuseEnclosingKeys(lockd, [request], env, call);
  }
  const { txnId } = request;
  await refuseUnrecordedKey(txnId, env);
  const clock = new SystemClock();
  const hold = heldSince(clock.monotonicMs(), request.ttlSeconds * 1_000);
  const lease = await withWaitNotice(lockd.acquire(request, call), lockd, request, say);
  warnOfPrefix([request], say);
  // Under `--transaction` or `--postgres` the lease must join the enclosing transaction, or fail.
  if (txnId !== undefined && txnId === enclosingTxnId(env)) {
    const { checkJoined } = await import("../../client/leases/acquire.ts");
    await checkJoined(lockd, lease, txnId, call);
  }
  // An enclosing command paces its renewals by the time that was granted.
  const ttlSeconds = await noteShortLease(lockd, { ...lease, ttlSeconds: request.ttlSeconds });
  const confirmed = isLate(hold, clock) ? await renewed(lockd, lease, ttlSeconds, call) : lease;
  // Lets an enclosing `work --transaction` renew the lease while its command runs.
  await recordKey({ ...confirmed, island }, ttlSeconds, env);
  return confirmed;
}

/** The command may have been stopped while it got the key. @throws if the lease has ended since */
async function renewed(lockd: Lockd, lease: AcquireResult, ttlSeconds: number, call: LockdCall) {
  const { namespace, key, leaseId, txnId, fencingToken } = lease;
  const request = { namespace, key, leaseId, txnId, fencingToken, ttlSeconds };
  const { expiresAtUnix } = await lockd.keepAlive(request, call);
  return { ...lease, expiresAtUnix };
}

interface TxnFlags extends FormatFlags {
  readonly "txn-id"?: string | undefined;
  readonly "idempotency-key"?: string | undefined;
  readonly implicit?: boolean | undefined;
}

/**
 * The transaction to join: that of `--txn-id`, else the shell's while it is pending, else a new
 * one. A new id is generated here rather than by the server, so that the shell's later acquires can
 * join it; but not with an idempotency key, where a new id would make a retry a different request.
 * Under `--transaction` or `--postgres` only another id leaves the enclosing transaction: once that
 * has ended, work in it must fail.
 */
export async function acquireTxn(
  flags: TxnFlags,
  env: NodeJS.ProcessEnv,
  connection: Connection,
  call: LockdCall,
): Promise<JoinResult & { readonly txnId: string | undefined }> {
  const txnId = await joinedId(flags, env, connection.lockd);
  if (txnId !== undefined) {
    // With --json nothing is exported, so the shell would not learn the transaction's cluster id.
    const options = { ...call, mayExport: flags.json !== true && flags.output !== "json" };
    return { txnId, ...(await joinTxn(connection, txnId, env, options)) };
  }
  if (txnLocalOf(undefined, env) === false) {
    note(`transaction ${env.LOCKD_CLIENT_TXN_ID} is over; the new one is local to this island`);
  }
  const serverChoosesId = flags.implicit === true || flags["idempotency-key"] !== undefined;
  if (serverChoosesId) return { txnId: undefined, txnLocal: undefined };
  const { mintTxnId } = await import("../../client/txn/own-txn.ts");
  return { txnId: mintTxnId(Date.now()), txnLocal: true };
}

async function joinedId(flags: TxnFlags, env: NodeJS.ProcessEnv, lockd: Lockd) {
  const named = firstGiven(flags["txn-id"]);
  if (named !== undefined) return named;
  const own = enclosingTxnId(env);
  const ofShell = firstGiven(env.LOCKD_CLIENT_TXN_ID, env.LOCKD_TXN_ID, own);
  if (own !== undefined && ofShell === own) return own;
  if (ofShell !== undefined && !(await hasEnded(lockd, ofShell, env))) return ofShell;
  return own;
}

/**
 * True if the lease joined, on an island, a transaction that the environment does not describe. It
 * may be local or distributed, so the shell's next commands must not declare it local.
 */
export async function mayBeDistributed(
  lockd: Lockd,
  txn: JoinResult,
  call: LockdCall,
): Promise<boolean> {
  if (txn.txnLocal !== undefined) return false;
  const status = await lockd.islands.status({}, call).catch((error: unknown) => {
    // Go and 0.1.0 servers do not have this call.
    if (!(error instanceof LockdError)) throw error;
  });
  return status?.selfEndpoint !== undefined;
}

/** A shell keeps exporting the id of a transaction that has ended, which must not be joined. */
async function hasEnded(lockd: Lockd, txnId: string, env: NodeJS.ProcessEnv): Promise<boolean> {
  try {
    const txnLocal = txnLocalOf(undefined, env);
    return (await txnState(lockd.transactions, txnId, withoutRetries({}), txnLocal)) !== "pending";
  } catch (error) {
    // Not recorded yet, or unknown to this server; the acquire will report any real problem.
    if (error instanceof LockdError) return false;
    throw error;
  }
}
