/**
 * Deciding over islands takes a certificate that they trust for coordinating. Any other decides as
 * a holder does, by a release or an ack, and then asks for the outcome: a release also succeeds
 * when its lease ended long ago, so its answer proves nothing.
 */

import { ForbiddenError, failure, LockdApiError } from "../../api/errors.ts";
import type { KeyAddress } from "../../api/lockd.ts";
import type { DecideRequest, Transactions, TxnResult } from "../../api/transactions.ts";
import type { TransportCall } from "../../api/transport-call.ts";
import { isRefusal, mayPass } from "./own-txn.ts";

/** A release, ack or nack that may decide the transaction. */
export type HolderStep = (call: TransportCall) => Promise<unknown>;

/** What a transaction holds on one island. */
export interface Holding {
  readonly transactions: Transactions;
  readonly participants: readonly KeyAddress[];
  readonly steps: readonly HolderStep[];
}

/** Stands in for one island's `transactions` in `decideOverIslands`, which repeats it. */
export class HolderDecision {
  readonly #holding: Holding;
  #refusal: ForbiddenError | undefined;

  constructor(holding: Holding) {
    this.#holding = holding;
  }

  /** True if the island would not let us decide, so that unchanged keys may still be held. */
  get wasRefused(): boolean {
    return this.#refusal !== undefined;
  }

  /** @throws the island's refusal if there is no step to take */
  async decide(request: DecideRequest, call: TransportCall = {}): Promise<TxnResult> {
    const { transactions, participants, steps } = this.#holding;
    try {
      if (this.#refusal === undefined) return await transactions.decide(request, call);
    } catch (error) {
      if (!(error instanceof ForbiddenError)) throw error;
      this.#refusal = error;
    }
    if (steps.length === 0) throw withAdvice(this.#refusal);
    const { txnId = "", state, clusterId } = request;
    for (const step of steps) {
      await step(call).catch((error: unknown) => {
        // A refusal may come from an earlier try that took effect; the question tells.
        if (mayPass(error) || !(error instanceof LockdApiError)) throw error;
      });
      try {
        // Anybody may ask this of an island that has the outcome already.
        return await transactions.decide({ txnId, state, clusterId, participants }, call);
      } catch (error) {
        // After a step, a refusal no longer means that nothing was decided.
        if (!(error instanceof ForbiddenError) && !isRefusal(error)) throw error;
      }
    }
    return { txnId, state: "pending" };
  }
}

function withAdvice(refusal: ForbiddenError): LockdApiError {
  const { code, detail, outcomeUnknown, endpoint, operation } = refusal;
  if (!code.startsWith("tc_")) return refusal;
  const advice =
    "a transaction over islands that changes no key and takes no message needs a TC client bundle";
  const details = { outcomeUnknown, endpoint, operation, cause: refusal };
  return failure("tc_forbidden", `${detail}; ${advice}`, details);
}
