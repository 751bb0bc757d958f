/** Tells a script what it still holds, and what it has not committed. */
import type { Outcome } from "../../api/islands.ts";
import { isQueueKey } from "../../api/names.ts";
import { plainText, shellWord } from "../../platform/text.ts";
import { runLeasesVariable } from "../../runner/process/process-tree.ts";
import { holderOf } from "../../runner/txn/nested-commands.ts";
import { note } from "../output/output.ts";
import { txnLocalOf } from "../txn/txn-locality.ts";
import { changesText, namesText } from "../txn/txn-output.ts";
import { openBegunTxn, type ShellView } from "./shell-rules.ts";
import type { ShellLease } from "./shell-state.ts";
import type { StagedChange } from "./txn-history.ts";

/** The arguments that name a lease's key, in whichever namespace or island the shell is. */
export function keyWords({ key, namespace, island }: ShellLease): string {
  const named = key.startsWith("-") ? `--key=${shellWord(key)}` : shellWord(key);
  return plainText(`${named} -n ${namespace}${island ? ` --island ${shellWord(island)}` : ""}`);
}

/** Leaves out the leases that an enclosing run or worker ends by itself. */
export function heldText({ env }: ShellView, held: readonly ShellLease[]): string | undefined {
  const ofRuns = env[runLeasesVariable]?.split(":") ?? [];
  const leases = held.filter(({ leaseId, key }) => !ofRuns.includes(leaseId) && !isQueueKey(key));
  const last = leases.at(-1);
  return last && `${namesText(leases)}; name each, as in: lockd release ${keyWords(last)}`;
}

/** @param isCallers the changes are not this script's to commit */
export function noteStaged(shell: ShellView, txnId: string, isCallers = false): void {
  // An enclosing run commits by itself, and so does a worker for the state of its message.
  const ofWorker = shell.state.leases.find(({ key }) => isQueueKey(key));
  const workersId = ofWorker?.leaseId ?? "";
  const staged = shell.history(txnId).staged.filter(({ leaseId }) => leaseId !== workersId);
  if (staged.length === 0 || holderOf(txnId, shell.env) !== undefined) return;
  // The worker's ack commits messages too, unless a changed key has joined them.
  if (ofWorker?.txnId === txnId && staged.every(({ leaseId }) => !leaseId)) return;
  const rights = txnLocalOf(txnId, shell.env) === false ? "with a coordinator's rights " : "";
  const byId = `${rights}run lockd txn commit ${txnId}`;
  const way = staged.some(({ leaseId }) => leaseId) ? `release a changed key, or ${byId}` : byId;
  const next = isCallers ? "the script's caller decides that" : `to commit, ${way}`;
  note(`still staged, and not committed: ${changesText(staged)}; ${next}`);
}

/** A decision releases every changed key, also one that the command of a run takes for its lock. */
export function warnOfFreedKeys(
  { env }: ShellView,
  outcome: Outcome,
  decided: readonly StagedChange[],
  namedLeaseId?: string,
): void {
  const ofRuns = env[runLeasesVariable]?.split(":").filter((id) => id !== namedLeaseId) ?? [];
  const freed = decided.filter(
    ({ leaseId, isUnconfirmed }) => leaseId && !isUnconfirmed && ofRuns.includes(leaseId),
  );
  if (freed.length === 0) return;
  note(
    `warning: this ${outcome} has also released ${changesText(freed)}, so the command of lockd ` +
      "run now works without that lock; to keep it, start each step that commits separately " +
      'with eval "$(lockd txn begin)"',
  );
}

/** Keys join a begun transaction by themselves, so people expect that of messages too. */
export function noteOutsideTxn(shell: ShellView, command: "enqueue" | "dequeue"): void {
  const txnId = openBegunTxn(shell);
  if (txnId === undefined) return;
  const effect = `this ${command} is outside the transaction, and a rollback does not undo it`;
  note(`note: ${effect}; to include one, add --txn-id ${txnId}`);
}
