/** `lockd acquire`: takes the lease, and handles keys held by an enclosing run or worker. */

import type { AcquireRequest, AcquireResult } from "../../api/keys.ts";
import type { Lockd, LockdCall } from "../../api/lockd.ts";
import { isLate } from "../../client/leases/late-grants.ts";
import { heldSince } from "../../client/leases/lease-keeper.ts";
import { SystemClock } from "../../platform/clock.ts";
import { runLeasesVariable } from "../../runner/process/process-tree.ts";
import type { OnIsland } from "../../runner/txn/keys-file.ts";
import {
  enclosingLease,
  enclosingTxnId,
  recordKey,
  refuseEnclosingKeys,
  refuseUnrecordedKey,
} from "../../runner/txn/nested-commands.ts";
import type { Shell } from "../shell/shell.ts";
import { type Acquired, withShellState } from "../shell/shell-variables.ts";
import { type AcquireTxn, mayBeDistributed } from "./acquire-txn.ts";
import { noteShortLease, warnOfPrefix, withWaitNotice } from "./lease-notes.ts";
import { leaseVariables, txnKindVariables, writeVariables } from "./lease-output.ts";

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
): Promise<AcquireResult & { readonly ttlSeconds: number }> {
  if (env[runLeasesVariable] !== undefined) {
    const renewedAt = performance.now();
    const own = await enclosingLease(lockd, { ...request, island }, env, call);
    if (own !== undefined) {
      const requested = { ...own, ttlSeconds: request.ttlSeconds, renewedAt };
      return { ...own, ttlSeconds: await noteShortLease(lockd, requested) };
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
  return { ...confirmed, ttlSeconds };
}

/** The command may have been stopped while it got the key. @throws if the lease has ended since */
async function renewed(lockd: Lockd, lease: AcquireResult, ttlSeconds: number, call: LockdCall) {
  const { namespace, key, leaseId, txnId, fencingToken } = lease;
  const request = { namespace, key, leaseId, txnId, fencingToken, ttlSeconds };
  const { expiresAtUnix } = await lockd.keepAlive(request, call);
  return { ...lease, expiresAtUnix };
}

interface ExportOptions {
  readonly lockd: Lockd;
  readonly txn: AcquireTxn;
  readonly call: LockdCall;
  readonly output: string;
}

/** Prints the variables by which the shell's next commands find the lease. */
export async function exportLease(
  shell: Shell,
  acquired: Acquired,
  { lockd, txn, call, output }: ExportOptions,
): Promise<void> {
  const { input, lease, mode } = acquired;
  const isStoreTyped = ["store", "context"].some((flag) => input.typed.has(flag));
  const isKindUnknown = txn.txnId !== undefined && (await mayBeDistributed(lockd, txn, call));
  const name = input.typed.has("context") ? input.flags.context : undefined;
  const { released } = shell.history(lease.txnId);
  const kind = txnKindVariables(lease, { ...txn, isKindUnknown, mode, name, released }, input.env);
  const variables = [...leaseVariables(lease, mode, isStoreTyped), ...kind];
  await writeVariables(await withShellState(shell, variables, acquired), output);
}
