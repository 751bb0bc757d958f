import { ForbiddenError } from "../../api/errors.ts";
import type { Lockd, LockdCall } from "../../api/lockd.ts";
import type { TxnParticipantStory, TxnResult } from "../../api/transactions.ts";

export interface TxnWithParticipants extends TxnResult {
  readonly participants: readonly Pick<TxnParticipantStory, "namespace" | "key" | "now">[];
}

/** The state and participants of a transaction, without deciding it. @throws txn_not_found */
export async function txnWithParticipants(
  lockd: Lockd,
  txnId: string,
  call: LockdCall,
): Promise<TxnWithParticipants> {
  try {
    return await lockd.transactions.explain({ txnId }, call);
  } catch (error) {
    if (!(error instanceof ForbiddenError)) throw error;
    // `explain` takes the right to read everything. The slower overview lists our own transactions.
    const { transactions, moreTransactions } = await lockd.observation.overview({ limit: 0 }, call);
    const open = transactions.find((transaction) => transaction.txnId === txnId);
    if (open === undefined && moreTransactions) throw error;
    // A transaction that is not listed is finished or unknown, so a replay changes nothing.
    const { state } = open ?? (await lockd.transactions.replay({ txnId }, call));
    const participants = (open?.participants ?? []).map((participant) => ({
      ...participant,
      now: "enlisted",
    }));
    return { txnId, state, participants, decider: open?.decider };
  }
}
