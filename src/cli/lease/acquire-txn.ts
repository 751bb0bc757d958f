/** The transaction of `lockd acquire`: which one it joins, and what it does if that is over. */

import { failure } from "../../api/errors.ts";
import type { AcquireResult } from "../../api/keys.ts";
import type { Lockd, LockdCall } from "../../api/lockd.ts";
import { withoutRetries } from "../../api/transport-call.ts";
import { txnState } from "../../client/txn/by-id.ts";
import { firstGiven } from "../../platform/values.ts";
import { enclosingTxnId } from "../../runner/txn/nested-commands.ts";
import type { Connection } from "../connection/connect.ts";
import { type ConnectInput, locationText } from "../connection/mode.ts";
import { type FormatFlags, note } from "../output/output.ts";
import { ancestors, callingScript } from "../shell/ancestors.ts";
import type { Shell } from "../shell/shell.ts";
import {
  isNamedTxnOpen,
  isTxnAbandoned,
  isTxnSpent,
  openBegunTxn,
  shellTxn,
  unnoticedOutcome,
} from "../shell/shell-rules.ts";
import type { ShellTxn } from "../shell/shell-state.ts";
import { type JoinResult, joinTxn } from "../txn/join-txn.ts";
import { keepTxnOpen } from "../txn/keep-open.ts";
import { txnLocalOf } from "../txn/txn-locality.ts";
import { changesText, namesText } from "../txn/txn-output.ts";
import { askStoreOf, briefCall, orUnknown } from "./earlier-store.ts";

interface TxnFlags extends FormatFlags {
  readonly "txn-id"?: string | undefined;
  readonly "idempotency-key"?: string | undefined;
  readonly implicit?: boolean | undefined;
}

/** The shell that calls `acquire`, and the command's connection. */
export interface Acquirer extends Connection {
  readonly shell: Shell;
  readonly input: ConnectInput;
}

export interface AcquireTxn extends JoinResult {
  readonly txnId: string | undefined;
  /** False for a new transaction. */
  readonly joins: boolean;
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
  acquirer: Acquirer,
  call: LockdCall,
): Promise<AcquireTxn> {
  const { env } = acquirer.shell;
  const txnId = await joinedId(flags, acquirer);
  if (txnId !== undefined) {
    // With --json nothing is exported, so the shell would not learn the transaction's cluster id.
    const options = { ...call, mayExport: flags.json !== true && flags.output !== "json" };
    const joining = await joinTxn(acquirer, txnId, env, options);
    const joins = Boolean(flags["txn-id"]) || !isTxnAbandoned(acquirer.shell, txnId);
    return { txnId: joins ? txnId : await newTxnId(), joins, ...joining };
  }
  if (txnLocalOf(undefined, env) === false) {
    note(`transaction ${env.LOCKD_CLIENT_TXN_ID} is over; the new one is local to this island`);
  }
  const serverChoosesId = flags.implicit === true || flags["idempotency-key"] !== undefined;
  if (serverChoosesId) return { txnId: undefined, joins: false, txnLocal: undefined };
  return { txnId: await newTxnId(), joins: false, txnLocal: true };
}

async function newTxnId(): Promise<string> {
  const { mintTxnId } = await import("../../client/txn/own-txn.ts");
  return mintTxnId(Date.now());
}

/** A shell keeps exporting the id of a transaction that has ended, which must not be joined. */
async function joinedId(flags: TxnFlags, acquirer: Acquirer) {
  const { shell, lockd, mode } = acquirer;
  const named = firstGiven(flags["txn-id"]);
  if (named !== undefined) return named;
  const own = enclosingTxnId(shell.env);
  const txn = shellTxn(shell);
  if (txn === undefined || txn.txnId === own) return own;
  const { txnId } = txn;
  const txnLocal = txnLocalOf(undefined, shell.env);
  const state = await orUnknown(txnState(lockd.transactions, txnId, withoutRetries({}), txnLocal));
  // Another island may not know of the rollback, and a client may lack the right to ask for it.
  const isKnownLost = shell.history(txnId).outcome === "rollback" && txnId === openBegunTxn(shell);
  if (state === "rollback" || isKnownLost) await reportLoss(acquirer, txnId, locationText(mode));
  if (txnLocal) await reportLossElsewhere(acquirer, txnId);
  if (state === undefined) return txnLocal && isTxnSpent(shell, txn) ? own : txnId;
  return state === "pending" ? txnId : own;
}

/** Warns of changes that a local transaction has lost on another store than this acquire's. */
async function reportLossElsewhere(acquirer: Acquirer, txnId: string): Promise<void> {
  const { shell, mode } = acquirer;
  const change = shell.history(txnId).staged.find((one) => one.location !== locationText(mode));
  const lease = shell.state.leases.findLast(({ location }) => location === change?.location);
  if (lease === undefined || txnId === openBegunTxn(shell)) return;
  await askStoreOf(acquirer, lease, async (lockd) => {
    const { state } = await lockd.transactions.replay({ txnId }, briefCall);
    if (state === "rollback") await reportLoss({ shell, lockd }, txnId, lease.location);
  });
}

/**
 * For the shell's transaction once it is over: warns if it has lost changes unasked.
 * @throws txn_conflict instead, if it was begun
 */
async function reportLoss(
  { shell, lockd }: Pick<Acquirer, "shell" | "lockd">,
  txnId: string,
  location: string,
): Promise<void> {
  const cause = await lossText({ shell, lockd }, txnId);
  if (cause === undefined) return;
  const isBegun = txnId === openBegunTxn(shell);
  await shell.recordOutcome(txnId, "rollback", location);
  if (!isBegun) return note(`warning: ${cause}`);
  const islands = txnLocalOf(txnId, shell.env) === false ? " --islands" : "";
  throw failure("txn_conflict", `${cause}; start again with eval "$(lockd txn begin${islands})"`);
}

/** For a transaction that is over. Undefined unless it has lost changes unasked. */
async function lossText(
  { shell, lockd }: Pick<Acquirer, "shell" | "lockd">,
  txnId: string,
): Promise<string | undefined> {
  const { asked, outcome, staged } = shell.history(txnId);
  if (asked !== undefined || outcome === "commit") return undefined;
  const found = await orUnknown(lockd.transactions.explain({ txnId }, briefCall));
  const participants = found?.participants.filter(({ key }) => key !== "");
  const isEmpty = participants?.length === 0 && staged.length === 0;
  if (found?.state === "commit" || isEmpty) return undefined;
  const names = changesText(staged) || namesText(participants ?? []);
  const lost = `its changes are lost${names && ` (${names})`}`;
  return `transaction ${txnId} has expired or was rolled back, and ${lost}`;
}

/** @throws txn_conflict if the transaction that the store has replaced was begun, and is lost */
async function checkReplaced(acquirer: Acquirer, txnId: string): Promise<void> {
  const { shell, lockd, input, mode } = acquirer;
  // A background job may have decided it while this acquire waited.
  shell.refresh(txnId);
  if (input.typed.has("txn-id") && isNamedTxnOpen(shell, txnId, callingScript())) {
    // Unlike `explain`, this tells a client with default rights of a commit by another program.
    const state = await orUnknown(
      txnState(lockd.transactions, txnId, briefCall, txnLocalOf(txnId, shell.env)),
    );
    const cause = state === "commit" ? undefined : await lossText(acquirer, txnId);
    if (cause)
      throw failure("txn_conflict", `${cause}; start again with a new id of lockd txn begin`);
  } else if (txnId === shellTxn(shell)?.txnId) {
    await reportLoss(acquirer, txnId, locationText(mode));
  }
}

/**
 * Checks and records the transaction in which the lease was granted. A store grants it in a new one
 * if the requested one is over.
 * @returns where its id comes from @throws txn_conflict, after it has released the lease
 */
export async function acceptGrant(
  acquirer: Acquirer,
  lease: AcquireResult,
  requested: AcquireTxn,
): Promise<ShellTxn["origin"]> {
  const { shell, lockd, input, mode } = acquirer;
  const { txnId, leaseId, expiresAtUnix } = lease;
  const before = shellTxn(shell);
  if (requested.txnId !== undefined && requested.txnId !== txnId) {
    await checkReplaced(acquirer, requested.txnId).catch(async (error: unknown) => {
      await orUnknown(lockd.release(lease));
      throw error;
    });
  }
  const isNew = !requested.joins || txnId !== requested.txnId;
  const outcome = isNew ? unnoticedOutcome(shell) : undefined;
  if (outcome !== undefined) {
    const done = outcome === "commit" ? "committed" : "rolled back";
    note(`warning: the begun transaction was ${done} earlier; this acquire starts a new one`);
  }
  if (isNew)
    await shell.record(txnId, { kind: "started", command: "acquire", script: callingScript() });
  const location = input.typed.has("txn-id") ? locationText(mode) : undefined;
  const hasMessages = !isNew && shell.history(txnId).staged.some((one) => !one.leaseId);
  const by = isNew ? [] : ancestors();
  await shell.record(txnId, { kind: "acquired", leaseId, by, location, expiresAtUnix });
  if (isNew) return "acquire";
  if (hasMessages) await keepTxnOpen(shell, acquirer, requested, expiresAtUnix);
  if (txnId === before?.txnId) return before.origin;
  return shell.history(txnId).start?.command === "begin" ? "begin" : "other";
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
  const status = await orUnknown(lockd.islands.status({}, call));
  return status?.selfEndpoint !== undefined;
}
