/**
 * Deciding over islands takes a certificate that they trust for coordinating. Any other commits as
 * a holder does: by the release of a changed key, or the ack of a message.
 */
import type { CarrierCall } from "../../api/carrier-call.ts";
import { ForbiddenError, LockdError } from "../../api/errors.ts";
import type { LeaseAddress, Lockd } from "../../api/lockd.ts";
import type { DecideRequest, TxnResult, TxnState } from "../../api/transactions.ts";
import { txnState } from "./own-transaction.ts";

/** What a transaction holds on one island. */
export interface Holding {
  readonly lockd: Pick<Lockd, "transactions" | "release" | "status">;
  readonly keys: readonly LeaseAddress[];
  /** Acks the message that was taken there. */
  readonly ack?: (() => Promise<void>) | undefined;
}

/** Stands in for an island's `transactions` in a decision that is repeated until it is known. */
export class HolderCommit {
  readonly #holding: Holding;
  #refusal: ForbiddenError | undefined;
  #changed: LeaseAddress | undefined;

  constructor(holding: Holding) {
    this.#holding = holding;
  }

  /** True if the island would not let us decide, so that unchanged keys are still held. */
  get wasRefused(): boolean {
    return this.#refusal !== undefined;
  }

  /** @throws the island's refusal for a rollback, and if it holds nothing to commit by */
  async decide(request: DecideRequest, call: CarrierCall = {}): Promise<TxnResult> {
    const { lockd, ack } = this.#holding;
    const { txnId = "" } = request;
    try {
      if (this.#refusal === undefined) return await lockd.transactions.decide(request, call);
    } catch (error) {
      if (!(error instanceof ForbiddenError)) throw error;
      this.#refusal = error;
    }
    if (request.state !== "commit") throw this.#refusal;
    if (ack === undefined) return { txnId, state: await this.#release(txnId, call) };
    await ack();
    return { txnId, state: "commit" };
  }

  async #release(txnId: string, call: CarrierCall): Promise<TxnState> {
    const { lockd, keys } = this.#holding;
    for (const key of keys) {
      if (this.#changed === undefined && (await this.#isChanged(key, call))) this.#changed = key;
    }
    const key = this.#changed;
    if (key === undefined) throw this.#refusal;
    await lockd.release(key, call);
    // A lease that has ended is released at once, even while its changes wait for the outcome.
    if (await this.#isChanged(key, call)) return "pending";
    const state = await txnState(lockd.transactions, txnId, call).catch((error: unknown) => {
      if (!(error instanceof LockdError)) throw error;
    });
    if (state !== undefined) return state;
    return (await lockd.release(key, call)).lost === true ? "rollback" : "commit";
  }

  async #isChanged({ namespace, key, leaseId }: LeaseAddress, call: CarrierCall) {
    const status = await this.#holding.lockd.status({ namespace, key }, call);
    return status.staged && (status.leaseId ?? leaseId) === leaseId;
  }
}
