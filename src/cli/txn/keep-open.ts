/**
 * Lets a script's staged messages live as long as its leases. An enqueue alone keeps a transaction
 * open for the default TTL, and the first renewal of a long lease comes later than that.
 */
import { isQueueKey } from "../../api/names.ts";
import { isHeldUntilDecided } from "../../api/observation.ts";
import { withoutRetries } from "../../api/transport-call.ts";
import { decideById, txnState } from "../../client/txn/by-id.ts";
import { workerTxnId } from "../../runner/txn/nested-commands.ts";
import type { Connection } from "../connection/connect.ts";
import { hasLease, type ShellView, unreleasedLeases } from "../shell/shell-rules.ts";
import { shellLeasesMax } from "../shell/shell-state.ts";

interface Joined {
  readonly txnId: string | undefined;
  readonly txnLocal: boolean | undefined;
}

/** Long enough for a busy shared store, and well within the time that an enqueue gives. */
const call = withoutRetries({ timeoutMs: 5_000 });

/**
 * Call after a message was staged, or with the end of a lease that has joined one. It never fails:
 * the command has succeeded, and the message then keeps the deadline that it has.
 */
export async function keepTxnOpen(
  shell: ShellView,
  connection: Connection,
  { txnId, txnLocal }: Joined,
  leaseEndUnix?: number,
): Promise<void> {
  // The delivery of a worker's transaction has set the deadline, and its renewals move it.
  if (txnId === undefined || txnLocal === false || txnId === workerTxnId(shell.env)) return;
  const { lockd } = connection;
  try {
    const expiresAtUnix = leaseEndUnix ?? (await lastLeaseEnd(shell, connection, txnId));
    if (expiresAtUnix === 0) return;
    // For an id that is not pending, the request would begin a transaction.
    const state = await txnState(lockd.transactions, txnId, call, txnLocal);
    if (state !== "pending") return;
    await decideById(lockd, { txnId, txnLocal, state, expiresAtUnix }, call);
  } catch {}
}

/** Asks the store, because renewals change no variable. 0 if the store needs no help. */
async function lastLeaseEnd(shell: ShellView, { lockd, mode }: Connection, txnId: string) {
  const { LOCKD_QUEUE_NAMESPACE: namespace, LOCKD_QUEUE_NAME: queue } = shell.env;
  const { LOCKD_QUEUE_MESSAGE_ID: messageId, LOCKD_QUEUE_TXN_ID: deliveryTxnId } = shell.env;
  const ends = [0];
  if (deliveryTxnId === txnId && messageId) {
    const { messages } = await lockd.observation.messages({ namespace, queue, messageId }, call);
    const held = messages.filter((one) => one.state === "in_flight" && !isHeldUntilDecided(one));
    ends.push(...held.map(({ notVisibleUntilUnix }) => notVisibleUntilUnix));
  }
  // A server finds the leases of keys by itself. It lacks a delivery from before its restart.
  if (mode.kind === "server") return Math.max(...ends);
  const leases = unreleasedLeases(shell).filter((one) => one.txnId === txnId);
  for (const { namespace, key, leaseId } of leases.slice(0, shellLeasesMax)) {
    const found = isQueueKey(key) ? undefined : await lockd.describe({ namespace, key }, call);
    if (found?.leaseId === leaseId) ends.push(found.expiresAtUnix ?? 0);
  }
  // Only the history knows the leases of `acquire --json`.
  for (const [leaseId, end] of shell.history(txnId).grantedUntil) {
    if (!hasLease(shell, leaseId)) ends.push(end);
  }
  return Math.max(...ends);
}
