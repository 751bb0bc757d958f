/**
 * `lockd tc recover`: asks for confirmation, and for the outcomes that only an operator can choose.
 */
import type { Outcome, TxnOutcome } from "../../../../api/islands.ts";
import { UsageError } from "../../../../api/usage-error.ts";
import { ask, canAsk, notConfirmed } from "../../../../cli/input/prompt.ts";
import { note } from "../../../../cli/output/output.ts";
import { txnIdInput } from "../../../../cli/txn/txn-input.ts";
import { nameOf } from "../../../../cli/txn/txn-output.ts";
import { plainText, plural } from "../../../../platform/text.ts";
import type { ClusterView } from "./cluster-command.ts";

export interface OutcomeChoices {
  readonly byId: ReadonlyMap<string, Outcome>;
  readonly rest: Outcome | undefined;
}

/** @throws UsageError */
export function choicesInput(flags: {
  readonly commit?: readonly string[] | undefined;
  readonly rollback?: readonly string[] | undefined;
  readonly rest?: string | undefined;
}): OutcomeChoices {
  const byId = new Map<string, Outcome>();
  for (const state of ["commit", "rollback"] as const) {
    for (const text of (flags[state] ?? []).flatMap((list) => list.split(","))) {
      const txnId = txnIdInput({}, text, {});
      if ((byId.get(txnId) ?? state) !== state) {
        throw new UsageError(`${txnId} is named by both --commit and --rollback`);
      }
      byId.set(txnId, state);
    }
  }
  return { byId, rest: flags.rest as Outcome | undefined };
}

export function recoverQuestion({ status, names }: ClusterView): string {
  const lost = status.islands.filter(({ reachable }) => !reachable);
  const who = lost.map(({ backendHash }) => names.label(backendHash)).join(", ");
  return plainText(
    `This bootstraps new voters${who === "" ? "" : `, and gives up ${who}`}. What only the lost ` +
      "voters knew is lost, and they must never be served again as they are. Go on?",
  );
}

/**
 * Chooses an outcome for each transaction in doubt, from the flags or else by prompting. Without a
 * terminal, some may get none.
 * @throws UsageError when the user leaves a prompt empty
 */
export async function chooseOutcomes(
  view: ClusterView,
  inDoubt: readonly string[],
  { byId, rest }: OutcomeChoices,
): Promise<readonly TxnOutcome[]> {
  const open = inDoubt.filter((txnId) => (byId.get(txnId) ?? rest) === undefined);
  const replies = new Map<string, Outcome>();
  if (open.length > 0 && canAsk()) {
    note(`No store that is left knows the outcome of ${plural(open.length, "transaction")}:`);
    for (const txnId of open) note(`  ${await doubtLine(view, txnId)}`);
    note("Roll back, unless you know that a lost island has committed it.");
    for (const txnId of open) replies.set(txnId, await askOutcome(txnId));
  }
  return inDoubt.flatMap((txnId) => {
    const state = byId.get(txnId) ?? rest ?? replies.get(txnId);
    return state === undefined ? [] : { txnId, state };
  });
}

async function askOutcome(txnId: string): Promise<Outcome> {
  for (;;) {
    const reply = (await ask(`${txnId}: commit or rollback? (nothing: stop)`)).toLowerCase();
    if (reply === "") throw notConfirmed();
    if (reply === "commit" || reply === "rollback") return reply;
  }
}

/** The transaction's id, and its keys as far as the queried island knows them. */
export async function doubtLine({ connection, names }: ClusterView, txnId: string) {
  const txn = await connection.lockd.transactions.explain({ txnId }).catch(() => undefined);
  const keys = (txn?.participants ?? []).map((one) => {
    return `${one.key === "" ? "" : nameOf(one)}@${names.label(one.backendHash)}`;
  });
  return plainText([txnId, ...keys].join("  "));
}
